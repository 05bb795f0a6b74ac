using System.Collections.Concurrent;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// Fails the run if a project's tests start too many clusters. Each cluster costs CPU time, and unlike that time, their
/// number is the same on every machine.
/// </summary>
public sealed class ClusterLimit : IDisposable
{
    private const int ClustersMax = 25;

    private static readonly ConcurrentQueue<string> Owners = [];

    public static void RecordStart()
    {
        if (!SoakAttribute.IsOnCurrentTest)
        {
            Owners.Enqueue(TestContext.Current.TestClass?.TestClassSimpleName ?? "a collection fixture");
        }
    }

    public void Dispose()
    {
        Assert.True(
            Owners.Count <= ClustersMax,
            $"The tests started {Owners.Count} clusters, but the limit is {ClustersMax}. Test in process, share a cluster, "
                + $"or mark the test with [Soak]. The clusters belong to: {string.Join(", ", Owners.Order(StringComparer.Ordinal))}"
        );
    }
}

using Xunit.Sdk;
using Xunit.v3;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// Starts the longest test classes first, so that the run does not end with one of them running alone.
/// </summary>
public sealed class SlowestFirst : ITestCollectionOrderer
{
    private static readonly Type[] Slowest =
    [
        typeof(Releases.ReleasedClusterTests),
        typeof(Documentation.OperationsPageTests),
        typeof(Documentation.MarkdownPageTests),
        typeof(PartitionTests),
        typeof(Volumes.SnapshotTests),
        typeof(SilenceTests),
        typeof(RescueTests),
        typeof(LostHistoryTests),
        typeof(Volumes.FaultTests),
        typeof(MonitorChangeTests),
        typeof(MapCatchUpTests),
        typeof(Soak.FaultSoakTests),
        typeof(Volumes.NbdClientsTests),
        typeof(LargeIndexTests),
        typeof(BackoffTests),
        typeof(CrashTests),
        typeof(QuorumTests),
        typeof(Volumes.ErasureTests),
        typeof(BadInputTests),
        typeof(OneObjectTests),
    ];

    public IReadOnlyCollection<TTestCollection> OrderTestCollections<TTestCollection>(
        IReadOnlyCollection<TTestCollection> testCollections
    )
        where TTestCollection : ITestCollection =>
        [.. testCollections.OrderBy(static collection => GetRank(collection))];

    /// <summary>Returns a collection's position in <see cref="Slowest"/>. Unlisted collections come last.</summary>
    private static int GetRank(ITestCollection collection)
    {
        string name = collection.TestCollectionDisplayName;
        int index = Array.FindIndex(Slowest, type => name.Contains(type.FullName!, StringComparison.Ordinal));
        return index >= 0 ? index : Slowest.Length;
    }
}

using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Library;

/// <summary>A new pool on a cluster, opened by two clients.</summary>
internal sealed record PoolSession(
    TestCluster Cluster,
    CairnClient Client,
    PoolContext Pool,
    CairnClient OtherClient,
    PoolContext Other
) : IAsyncDisposable
{
    /// <summary>A lease duration that outlasts any test, so that no lease expires on an overloaded machine.</summary>
    public static readonly TimeSpan Long = TimeSpan.FromHours(1);

    public static async Task<PoolSession> CreateAsync(TestCluster cluster, string name, params string[] options)
    {
        await cluster.CairnAsync(["pool", "create", name, "--pg-num", "4", .. options]);
        CairnClient client = await cluster.ConnectAsync();
        CairnClient other = await cluster.ConnectAsync();
        return new(cluster, client, await client.OpenPoolAsync(name), other, await other.OpenPoolAsync(name));
    }

    public static async Task AssertStatusAsync(CairnStatus expected, Func<Task> call) =>
        Assert.Equal(expected, (await Assert.ThrowsAnyAsync<CairnException>(call)).Status);

    public async ValueTask DisposeAsync()
    {
        await Client.DisposeAsync();
        await OtherClient.DisposeAsync();
    }
}

using Cairn.Admin.Pools;
using Cairn.Client;
using Cairn.Control;

namespace Cairn.Admin.Tests;

/// <summary>Tests changes to pools.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class PoolAdminTests(ClusterFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    /// <summary>
    /// The name can change hands after a caller, such as the console, has checked the pool's identity.
    /// </summary>
    [Fact]
    public async Task The_monitors_spare_a_pool_that_has_taken_the_name_of_a_listed_one()
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        await Cluster.CairnAsync("pool", "create", "listed", "--pg-num", "1");
        PoolInfo listed = (await admin.Pools.ListAsync()).Single(static p => p.Name == "listed");
        await Cluster.CairnAsync("pool", "rename", "listed", "listed-renamed");
        await Cluster.CairnAsync("pool", "create", "listed", "--pg-num", "1");

        Func<Task>[] changes =
        [
            () => admin.Pools.SetAsync(listed.Reference, "size", "2"),
            () => admin.Pools.RemoveAsync(listed.Reference, "listed", confirm: true),
        ];
        foreach (Func<Task> change in changes)
        {
            Assert.Equal(ErrorCode.ConcurrentChange, (await Assert.ThrowsAsync<AdminException>(change)).Reason);
        }
    }
}

using Cairn.Pg.Info;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

public sealed class ActivationTests
{
    [Fact]
    public void An_activation_that_restarts_within_its_interval_is_sent_to_every_replica()
    {
        TestCluster cluster = CreateActivatingClusterWithStray();
        cluster.Down(3, 0, 1, 2); // Not in the acting set, so peering restarts but the interval continues.
        cluster.Run();
        cluster.Osds[0].DiskStalled = false;
        cluster.RunFor(3000);
        Assert.Contains("active", cluster.Primary.LastStats!.State);
        Assert.All([0, 1, 2], osd =>
        {
            PgInfo info = cluster.Osds[osd][cluster.Pg].Info;
            Assert.Equal(info.History.LastEpochStarted, info.LastEpochStarted);
        });

        cluster.Down(0, 1, 2); // Permanently: the others must be enough.
        cluster.RunFor(3000);
        Assert.Equal("text", cluster.Read("a"));
    }

    /// <summary>
    /// Creates a cluster in which all replicas are active but the primary's activation is not durable yet. osd.3 is a
    /// former member and is up.
    /// </summary>
    private static TestCluster CreateActivatingClusterWithStray()
    {
        var cluster = new TestCluster(4, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "text");
        cluster.MessageFilter = static (_, _, message) => message is not PgRemove;
        cluster.AdvanceMap([0, 1, 3]);
        cluster.RunFor(5000);
        cluster.MessageFilter = (_, _, message) =>
        {
            cluster.Osds[0].DiskStalled |= message is PgActivate;
            return true;
        };
        cluster.AdvanceMap([0, 1, 2]);
        cluster.Run();
        Assert.True(cluster.Osds[0].DiskStalled);
        return cluster;
    }
}

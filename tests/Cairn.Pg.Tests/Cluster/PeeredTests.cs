using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// Below min_size a replica may be a backfill source, but it served no clients, so that does not count as the last
/// activation.
/// </summary>
public sealed class PeeredTests
{
    private static readonly PgOptions ShortLogs = new()
    {
        MinLogEntries = 4,
        MaxLogEntries = 4,
        LogTrimBatch = 1,
        MaxBackfillScan = 2,
    };

    [Fact]
    public void A_peered_replica_that_missed_writes_yields_to_one_that_has_them()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        cluster.Write("a", "two");
        cluster.Down([1, 2], []);
        cluster.Up(0, 0);
        cluster.RunFor(3000);
        Assert.Contains("down", cluster.Primary.LastStats!.State);

        cluster.AdvanceMap([0], static m => m with { Osds = m.Osds.SetItem(1, m.Osds[1]! with { LostAt = m.Epoch }) });
        cluster.RunFor(3000);
        cluster.AcceptLoss(LossKind.RecentWrites);
        cluster.RunFor(3000);
        Assert.Contains("peered", cluster.Primary.LastStats!.State);

        cluster.Up(2, 0, 2);
        cluster.RunFor(3000);
        Assert.Equal("two", cluster.Read("a"));
    }

    [Fact]
    public void Peering_continues_without_a_stray_that_fails_while_its_log_is_awaited()
    {
        var cluster = new TestCluster(5, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.MessageFilter = static (_, _, message) => message is not PgNotify;
        cluster.AdvanceMap([0, 1, 2], static m =>
            m with
            {
                Pools = m.Pools.SetItem(1, m.Pools[1] with { MinSize = 1 }),
            }
        );
        cluster.Run();
        PgInfo info = cluster.Primary[cluster.Pg].Info;
        Eversion next = new(info.LastUpdate.Epoch, info.LastUpdate.Version + 1);
        var newer = new PgNotify(info with { LastUpdate = next, LastComplete = next }, PastIntervals.None, [])
        {
            Pg = cluster.Pg,
            Epoch = cluster.Map.Epoch,
        };
        cluster.Primary.Handle(cluster.Pg, new MessageReceived(new OsdId(4), newer));
        cluster.MessageFilter = static (from, _, _) => from != new OsdId(4);
        cluster.RunFor(3000);
        Assert.IsType<GetLog>(cluster.Primary[cluster.Pg].Core.State);

        cluster.Down(4, 0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal("one", cluster.Read("a"));
    }

    [Fact]
    public void Complete_replicas_are_preferred_to_partly_backfilled_ones()
    {
        var cluster = new TestCluster(5, 2, ShortLogs, [0, 1, 2]);
        cluster.Run();
        for (int i = 0; i < 20; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        cluster.Submit("o00", new WriteFullOp(Encoding.UTF8.GetBytes("never acknowledged")));
        cluster.Run();
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Down([1, 2], [0, 3, 4]);
        cluster.RunFor(3000);
        Assert.Equal(
            (0, true),
            (cluster.Primary.Id.Value, cluster.Primary.LastStats!.State.Contains("peered", StringComparison.Ordinal))
        );
        Assert.All([3, 4], osd => Assert.True(cluster.Osds[osd][cluster.Pg].Info.IsIncomplete));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.Down(0, 3, 4);
        cluster.Up(1, 1, 3, 4);
        cluster.Up(2, 1, 2, 3);
        cluster.RunFor(5000);
        Assert.Equal("v0", cluster.Read("o00"));
    }

    [Fact]
    public void The_PG_goes_active_once_enough_replicas_are_backfilled()
    {
        var cluster = new TestCluster(5, 2, ShortLogs, [0, 1, 2]);
        cluster.Run();
        for (int i = 0; i < 20; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Down([1, 2], [0, 3, 4]);
        cluster.RunFor(3000);
        Assert.Contains("peered", cluster.Primary.LastStats!.State);
        Epoch before = cluster.Map.Epoch;
        Assert.True(cluster.Primary[cluster.Pg].Info.LastEpochStarted < cluster.Primary[cluster.Pg].Interval.Since);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.All([0, 3, 4], osd => Assert.True(cluster.Osds[osd][cluster.Pg].Info.LastEpochStarted > before));
        Assert.Equal("v0", cluster.Read("o00"));
        Assert.Equal(OpStatus.Ok, cluster.Write("o00", "new").Status);
    }
}

using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Hosting;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>A PG has lost all of its replicas, or too many shards.</summary>
public sealed class LossTests
{
    private const int Vacant = int.MaxValue;
    private const int SettleMs = 10_000;

    private static readonly PgOptions ShortLogs = new()
    {
        MinLogEntries = 4,
        MaxLogEntries = 4,
        LogTrimBatch = 1,
    };

    [Fact]
    public void A_PG_whose_holders_were_all_marked_lost_stays_incomplete()
    {
        TestCluster cluster = LoseAllReplicas();

        ulong read = cluster.Submit("a", new ReadOp(0, 0));
        cluster.RunFor(SettleMs);

        Assert.Null(cluster.FindReply(read));
        Assert.Equal("incomplete", cluster.Primary.LastStats!.State);
        Assert.Empty(cluster.Primary.LastStats.BlockedBy);
    }

    [Fact]
    public void The_loss_can_be_accepted_if_the_new_primary_has_learned_only_the_history_of_the_lost_replicas()
    {
        var cluster = new TestCluster(6, 0, 1, 2) { OldestEpoch = new Epoch(1) };
        cluster.Run();
        cluster.Write("a", "old");
        cluster.MessageFilter = static (from, _, _) => from.Value != 1;
        cluster.AdvanceMap([3, 4, 5]);
        cluster.Osds[3].CreateFromMaps(cluster.Pg);
        cluster.RunFor(1000);
        cluster.Down([0, 1, 2], [3, 4, 5]);
        MarkLost(cluster, 0, 1, 2);

        cluster.AcceptLoss(LossKind.AllObjects);

        Assert.Equal(OpStatus.Ok, cluster.Write("a", "new").Status);
    }

    [Fact]
    public void A_PG_that_is_down_reports_its_members_since_it_was_last_clean()
    {
        var cluster = new TestCluster(7, 0, 1, 2) { OldestEpoch = new Epoch(1) };
        cluster.Run();
        cluster.Write("a", "old");

        cluster.Down([0, 1, 2], [3, 4, 5]);
        cluster.Osds[3].CreateFromMaps(cluster.Pg);
        cluster.RunFor(SettleMs);

        Assert.Equal([0, 1, 2, 3, 4, 5], cluster.Primary.LastStats!.PossibleHolders.Select(static osd => osd.Value));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_replica_that_was_removed_by_force_does_not_roll_back_the_one_that_was_down(bool hasLaterWrite)
    {
        var cluster = new TestCluster(2, minSize: 1, new PgOptions(), [0, 1]) { OldestEpoch = new Epoch(1) };
        cluster.Run();
        cluster.Write("a", "old");
        cluster.Down(1, 0);
        cluster.RunFor(SettleMs);
        if (hasLaterWrite)
        {
            cluster.Write("b", "later");
        }

        cluster.Down(0);
        var store = cluster.Osds[0].Store;
        var removal = new StoreTransaction().Add(new RemoveCollection()).Add(new CreateCollection());
        removal.Append(EmptiedCopy.CreateMetadata(store, cluster.Pg));
        store.Flush(store.Submit(cluster.Pg, removal));
        cluster.Up(0, 0);
        cluster.RunFor(SettleMs);
        Assert.Equal("undersized+incomplete", cluster.Primary.LastStats!.State);

        cluster.Up(1, 0, 1);
        cluster.RunFor(SettleMs);
        if (hasLaterWrite)
        {
            cluster.AcceptLoss(LossKind.RecentWrites);
            cluster.RunFor(SettleMs);
        }

        Assert.Equal("old", cluster.Read("a"));
        Assert.Equal(cluster.GetContent(1), cluster.GetContent(0));
    }

    [Fact]
    public void A_replica_that_returns_before_the_loss_is_accepted_is_used()
    {
        TestCluster cluster = LoseAllReplicas();

        cluster.Up(1, 3, 4, 5);
        cluster.RunFor(SettleMs);

        Assert.Equal("old", cluster.Read("a"));
    }

    [Fact]
    public void A_loss_cannot_be_accepted_before_an_OSD_that_has_just_started_has_reported_its_outdated_replica()
    {
        TestCluster cluster = LoseReplicasDuringBackfill();

        cluster.MessageFilter = static (from, _, _) => from.Value != 2;
        cluster.Up(2, 3);
        cluster.RunFor(SettleMs);
        Assert.Equal([new OsdId(2)], cluster.Primary.LastStats!.BlockedBy);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(SettleMs);
        Assert.Empty(cluster.Primary.LastStats!.BlockedBy);
        Assert.Equal(LossKind.RecentWrites, cluster.Primary.LastStats.PendingLoss);
    }

    [Fact]
    public void A_loss_can_be_accepted_while_an_OSD_that_does_not_reply_is_stopped()
    {
        TestCluster cluster = LoseReplicasDuringBackfill();
        cluster.MessageFilter = static (from, _, _) => from.Value != 4;
        cluster.Down(4, 3);
        cluster.Up(4, 3);
        cluster.RunFor(SettleMs);
        Assert.Equal([new OsdId(4)], cluster.Primary.LastStats!.BlockedBy);

        cluster.Down(4, 3);
        cluster.RunFor(SettleMs);
        Assert.Empty(cluster.Primary.LastStats!.BlockedBy);
        cluster.AcceptLoss(LossKind.AllObjects);
        cluster.Up(4, 3);
        cluster.RunFor(SettleMs);

        Assert.Equal(LossKind.None, cluster.Primary.LastStats!.PendingLoss);
        Assert.Empty(cluster.Primary.LastStats.BlockedBy);
    }

    [Fact]
    public void A_large_cluster_is_searched_in_batches_and_each_OSD_is_asked_only_once()
    {
        const int Osds = 3 * CopySearch.MaxQueriesAtOnce;
        var cluster = new TestCluster(Osds, 0, 1, 2) { OldestEpoch = new Epoch(1) };
        cluster.Run();
        cluster.Write("a", "old");
        List<OsdId> asked = [];
        cluster.MessageFilter = (_, to, message) =>
        {
            if (message is PgQuery && to.Value > 5)
            {
                asked.Add(to);
            }

            return true;
        };

        cluster.Down([0, 1, 2], [3, 4, 5]);
        cluster.Osds[3].CreateFromMaps(cluster.Pg);
        MarkLost(cluster, 0, 1, 2);
        cluster.AdvanceMap();
        cluster.RunFor(SettleMs);

        Assert.Empty(cluster.Primary.LastStats!.BlockedBy);
        Assert.Equal(Enumerable.Range(6, Osds - 6), asked.Select(static osd => osd.Value));
    }

    [Fact]
    public void An_OSD_that_had_no_copy_is_asked_again_after_a_restart_because_one_may_have_been_imported()
    {
        TestCluster cluster = LoseReplicasDuringBackfill();

        cluster.MessageFilter = static (from, _, _) => from.Value != 4;
        cluster.Down(4, 3);
        cluster.Up(4, 3);
        cluster.RunFor(SettleMs);

        Assert.Equal([new OsdId(4)], cluster.Primary.LastStats!.BlockedBy);
    }

    [Fact]
    public void Requests_that_wait_for_the_lost_PG_are_returned_to_their_clients()
    {
        TestCluster cluster = LoseAllReplicas();
        ulong read = cluster.Submit("a", new ReadOp(0, 0));

        cluster.AcceptLoss(LossKind.AllObjects);

        Assert.Equal(read, Assert.Single(cluster.Drops).Id.Sequence);
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public void A_replica_that_returns_after_the_loss_was_accepted_is_discarded(
        bool isWrittenSince,
        bool areMapsTrimmed
    )
    {
        TestCluster cluster = LoseAllReplicas();
        cluster.AcceptLoss(LossKind.AllObjects);
        cluster.RunFor(SettleMs);
        if (isWrittenSince)
        {
            cluster.Write("b", "new");
        }

        if (areMapsTrimmed)
        {
            cluster.OldestEpoch = cluster.Map.Epoch;
        }

        // The first attempt to remove the copy is interrupted.
        cluster.Up(0, 3, 4, 0);
        cluster.Down(0, 3, 4, 5);
        cluster.Up(0, 3, 4, 0);
        cluster.RunFor(SettleMs);

        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("NotFound", cluster.Read("a"));
        Assert.Equal(isWrittenSince ? "b=new" : "", cluster.GetContent(0));
    }

    [Fact]
    public void An_old_replica_that_missed_a_split_keeps_the_child_that_was_not_given_up()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "old");
        cluster.Down(2, 0, 1);
        cluster.AdvanceMap(change: static m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 2 }) });
        cluster.RunFor(SettleMs);
        PgId child = cluster.Pg with { Seed = 1 };
        cluster.RecordLoss(cluster.Pg, LossKind.AllObjects);
        cluster.Run();

        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(SettleMs);

        Assert.Equal([child], cluster.Osds[2].Store.ListCollections());
    }

    [Fact]
    public void A_PG_with_too_few_shards_waits_for_each_holder_and_is_recreated_once_the_loss_is_accepted()
    {
        var cluster = new TestCluster(5, minSize: 2, ShortLogs, [0, 1, 2], dataShards: 2)
        {
            OldestEpoch = new Epoch(1),
        };
        cluster.Run();
        for (int i = 0; i < 20; i++)
        {
            cluster.Write($"o{i}", "some old text");
        }

        cluster.Down([1, 2], [0, 3, 4]);
        MarkLost(cluster, 1);
        Assert.Equal([new OsdId(2)], cluster.Primary.LastStats!.BlockedBy);
        MarkLost(cluster, 2);
        Assert.Empty(cluster.Primary.LastStats!.BlockedBy);

        cluster.AcceptLoss(LossKind.AllObjects);
        cluster.RunFor(SettleMs);
        cluster.Write("o1", "some new text");

        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("NotFound", cluster.Read("o0"));
        Assert.Equal("some new text", cluster.Read("o1"));
    }

    [Fact]
    public void A_new_PG_with_too_few_OSDs_has_nothing_to_lose()
    {
        var cluster = new TestCluster(3, minSize: 2, ShortLogs, [0, 1, 2], dataShards: 2);

        cluster.Down([1, 2], [0, Vacant, Vacant]);
        cluster.RunFor(SettleMs);

        Assert.Contains("incomplete", cluster.Primary.LastStats!.State, StringComparison.Ordinal);
        Assert.Equal(LossKind.None, cluster.Primary.LastStats.PendingLoss);
    }

    [Fact]
    public void An_outdated_replica_waits_for_a_newer_one_that_was_not_marked_lost()
    {
        var cluster = new TestCluster(3, minSize: 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "old");
        cluster.Down(0, 1, 2);
        cluster.RunFor(SettleMs);
        cluster.Write("a", "new");
        cluster.Down([1, 2], []);
        cluster.Up(0, 0);

        MarkLost(cluster, 1);

        Assert.Equal(LossKind.RecentWrites, cluster.Primary.LastStats!.PendingLoss);
        Assert.Equal([new OsdId(2)], cluster.Primary.LastStats.BlockedBy);
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(20, false)]
    [InlineData(20, true)]
    public void A_complete_outdated_replica_is_preferred_to_a_newer_one_that_was_being_backfilled(
        int missedWrites,
        bool wasMarkedLost
    )
    {
        var cluster = new TestCluster(5, minSize: 2, ShortLogs, [0, 1, 2]) { OldestEpoch = new Epoch(1) };
        cluster.Run();
        WriteObjects(cluster, 20, "old");
        cluster.MessageFilter = static (_, to, message) => to.Value != 3 || message is not BackfillScan;
        cluster.Down(2, 0, 1, 3);
        MarkLost(cluster, wasMarkedLost ? [2] : []);
        WriteObjects(cluster, missedWrites, "new");
        cluster.Down([0, 1], [3]);
        MarkLost(cluster, 0, 1);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.Up(2, 3, 4, 2);
        cluster.RunFor(SettleMs);

        cluster.AcceptLoss(LossKind.RecentWrites);
        cluster.RunFor(SettleMs);

        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("old", cluster.Read("o0"));
        Assert.Equal(cluster.GetContent(2), cluster.GetContent(3));
    }

    [Fact]
    public void Enough_outdated_shards_are_preferred_to_too_few_newer_ones()
    {
        var cluster = new TestCluster(4, minSize: 2, ShortLogs, [0, 1, 2, 3], dataShards: 2);
        cluster.Run();
        WriteObjects(cluster, 20, "some old text");
        cluster.Down([2, 3], [0, 1, Vacant, Vacant]);
        cluster.RunFor(SettleMs);
        WriteObjects(cluster, 20, "some new text");
        cluster.Down(1, 0, Vacant, Vacant, Vacant);
        MarkLost(cluster, 1);
        cluster.Up(2, 0, Vacant, 2, Vacant);
        cluster.Up(3, 0, Vacant, 2, 3);
        cluster.RunFor(SettleMs);

        cluster.AcceptLoss(LossKind.RecentWrites);
        cluster.RunFor(SettleMs);

        // The newer shard has been backfilled with the older data.
        cluster.Down(3, 0, Vacant, 2, Vacant);
        cluster.RunFor(SettleMs);
        Assert.Equal("some old text", cluster.Read("o0"));
    }

    [Fact]
    public void Giving_up_the_latest_writes_does_not_give_up_the_outdated_replica_too()
    {
        TestCluster cluster = LoseAllReplicas();

        // An outdated replica was known when this was accepted, but was lost before it could activate the others.
        cluster.RecordLoss(cluster.Pg, LossKind.RecentWrites);
        cluster.RunFor(SettleMs);

        Assert.Equal(LossKind.AllObjects, cluster.Primary.LastStats!.PendingLoss);
    }

    private static void WriteObjects(TestCluster cluster, int count, string text)
    {
        for (int i = 0; i < count; i++)
        {
            cluster.Write($"o{i}", text);
        }
    }

    private static TestCluster LoseAllReplicas()
    {
        var cluster = new TestCluster(6, 0, 1, 2) { OldestEpoch = new Epoch(1) };
        cluster.Run();
        cluster.Write("a", "old");
        cluster.Down([0, 1, 2], [3, 4, 5]);
        cluster.Osds[3].CreateFromMaps(cluster.Pg);
        MarkLost(cluster, 0, 1, 2);
        return cluster;
    }

    /// <summary>Leaves a partial replica on osd.3, and an outdated one on osd.2, which is down and marked lost.</summary>
    private static TestCluster LoseReplicasDuringBackfill()
    {
        var cluster = new TestCluster(5, minSize: 2, ShortLogs, [0, 1, 2]) { OldestEpoch = new Epoch(1) };
        cluster.Run();
        WriteObjects(cluster, 20, "old");
        cluster.MessageFilter = static (_, to, message) => to.Value != 3 || message is not BackfillScan;
        cluster.Down(2, 0, 1, 3);
        cluster.RunFor(SettleMs);
        WriteObjects(cluster, 1, "new");
        cluster.Down([0, 1], [3]);
        MarkLost(cluster, 0, 1, 2);
        Assert.Equal(LossKind.AllObjects, cluster.Primary.LastStats!.PendingLoss);
        Assert.Empty(cluster.Primary.LastStats.BlockedBy);
        return cluster;
    }

    private static void MarkLost(TestCluster cluster, params int[] osds)
    {
        cluster.AdvanceMap(change: map =>
            map with
            {
                Osds = [.. map.Osds.Select((osd, id) => osds.Contains(id) ? osd! with { LostAt = map.Epoch } : osd)],
            }
        );
        cluster.RunFor(SettleMs);
    }
}

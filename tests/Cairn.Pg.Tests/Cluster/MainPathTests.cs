using System.Text;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

public sealed class MainPathTests
{
    [Fact]
    public void Writes_to_an_object_keep_their_order_when_an_interval_ends_while_the_cluster_is_paused()
    {
        var cluster = new TestCluster(3, 1, new PgOptions(), [0, 1, 2]);
        cluster.RunFor(3000);
        cluster.Write("a", "0");
        Assert.Equal("0", cluster.Read("a"));
        cluster.Primary.ReadMs = 100;
        cluster.Submit("a", new ReadOp(0, 0));
        cluster.Submit("a", new WriteFullOp("1"u8.ToArray())); // Waits for the reader.
        cluster.NextMap(change: static m => m with { Flags = m.Flags | OsdMapFlags.Pause });
        cluster.Submit("a", new WriteFullOp("2"u8.ToArray())); // Waits for the cluster.
        cluster.Primary.ReadMs = 0;
        cluster.NextMap(
            [0, 1, 2],
            static m => m with { Flags = m.Flags & ~OsdMapFlags.Pause, Pools = m.Pools.SetItem(1, m.Pools[1] with { MinSize = 2 }) });
        cluster.RunFor(5000);
        Assert.Equal("2", cluster.Read("a"));
    }

    [Fact]
    public void A_new_pg_becomes_active_and_clean()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void A_write_is_on_every_replica_and_reads_back()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.Write("a", "one").Status);
        Assert.Equal("one", cluster.Read("a"));
        Assert.Equal(["a=one", "a=one", "a=one"], [cluster.Content(0), cluster.Content(1), cluster.Content(2)]);
    }

    [Fact]
    public void A_write_is_not_acknowledged_before_the_last_replica_has_it_on_disk()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Osds[2].DiskStalled = true;
        ulong sequence = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.RunFor(3000);
        Assert.Null(cluster.ReplyTo(sequence));
        cluster.Osds[2].DiskStalled = false;
        cluster.RunFor(1000);
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(sequence)!.Status);
    }

    [Fact]
    public void A_resent_write_is_answered_and_not_applied_again()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        ulong sequence = cluster.Submit("a", new AppendOp(Encoding.UTF8.GetBytes("x")));
        cluster.Resend(sequence, "a", new AppendOp(Encoding.UTF8.GetBytes("x"))); // While it is in flight.
        cluster.Run();
        cluster.Resend(sequence, "a", new AppendOp(Encoding.UTF8.GetBytes("x"))); // And after.
        cluster.Run();
        Assert.Equal(3, cluster.Replies.Count(r => r.Reply.Status == OpStatus.Ok));
        Assert.Equal("x", cluster.Read("a"));
    }

    /// <summary>A client was cut off, and so many requests of others came meanwhile that nobody remembers its own.</summary>
    [Theory]
    [InlineData("")]
    [InlineData("another primary")]
    [InlineData("a primary that was away")]
    [InlineData("restarts")]
    [InlineData("a split")]
    public void A_write_sent_again_is_refused_if_it_may_have_been_forgotten(string after)
    {
        var cluster = new TestCluster(
            3, 1, new PgOptions { LogEntriesMin = 8, LogEntriesMax = 12, LogTrimBatch = 2, DupsTracked = 20 }, [0, 1, 2]);
        cluster.Run();
        ulong lost = cluster.Submit("child's", new AppendOp("x"u8.ToArray())); // By its hash it goes to a PG that splits off.
        cluster.RunFor(1000);
        if (after == "a primary that was away")
        {
            cluster.Down(1, 0, 2);
        }

        for (int i = 0; i < 40; i++)
        {
            cluster.Write("b", $"{i}");
            cluster.RunFor(250);
        }

        switch (after)
        {
            case "another primary":
                cluster.Down(0, 1, 2);
                break;
            case "a primary that was away":
                cluster.Up(1, 1, 0, 2);
                break;
            case "restarts":
                cluster.Down([0, 1, 2], []);
                cluster.Up(0, 0);
                break;
            case "a split":
                cluster.NextMap(change: static m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 4 }) });
                break;
            default:
                break;
        }

        cluster.RunFor(5000);
        cluster.Resend(lost, 60_000, "child's", new AppendOp("x"u8.ToArray()));
        cluster.RunFor(1000);
        Assert.Equal(OpStatus.OutcomeUnknown, cluster.ReplyTo(lost)!.Status);
        cluster.Resend(lost, "child's", new AppendOp("x"u8.ToArray())); // What was on the way all the time.
        cluster.RunFor(1000);
        Assert.Equal("x", cluster.Read("child's"));

        ulong late = cluster.Resend(1000, 500, "child's", new AppendOp("y"u8.ToArray())); // Nothing since it was first sent is forgotten.
        cluster.RunFor(1000);
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(late)!.Status);
        Assert.Equal("xy", cluster.Read("child's"));
    }

    /// <summary>
    /// It is applied, its answer is lost, the PG forgets it, the primary dies: the next one can't know, whatever either's wall clock says.
    /// </summary>
    [Theory]
    [InlineData(4_000, 0)]
    [InlineData(3_600_000, 0)]
    [InlineData(-3_600_000, 0)]
    [InlineData(0, 4_000)]
    [InlineData(0, -3_600_000)]
    public void A_wrong_wall_clock_neither_applies_an_operation_twice_nor_refuses_one(long deadAheadMs, long nextAheadMs)
    {
        var cluster = new TestCluster(
            3, 1, new PgOptions { LogEntriesMin = 8, LogEntriesMax = 12, LogTrimBatch = 2, DupsTracked = 20 }, [0, 1, 2]);
        (cluster.Osds[0].AheadMs, cluster.Osds[1].AheadMs) = (deadAheadMs, nextAheadMs);
        cluster.Run();
        ulong lost = cluster.Submit("a", new AppendOp("x"u8.ToArray()));
        for (int i = 0; i < 40; i++)
        {
            cluster.Write("b", $"{i}");
            cluster.RunFor(100, 50);
        }

        cluster.Down(0, 1, 2);
        cluster.RunFor(1000);
        cluster.Resend(lost, 5_000, "a", new AppendOp("x"u8.ToArray()));
        ulong late = cluster.Resend(1000, 1_500, "b", new AppendOp("y"u8.ToArray())); // Under way when the primary died.
        cluster.RunFor(1000);
        Assert.Equal((OpStatus.OutcomeUnknown, "x"), (cluster.ReplyTo(lost)!.Status, cluster.Read("a")));
        Assert.Equal((OpStatus.Ok, "39y"), (cluster.ReplyTo(late)!.Status, cluster.Read("b")));
    }

    /// <summary>It was sent again while the primary was halted, and says how old it was then.</summary>
    [Fact]
    public void What_waited_for_a_halted_primary_is_as_old_as_it_is()
    {
        var cluster = new TestCluster(
            3, 1, new PgOptions { LogEntriesMin = 8, LogEntriesMax = 12, LogTrimBatch = 2, DupsTracked = 20 }, [0, 1, 2]);
        cluster.Run();
        ulong lost = cluster.Submit("a", new AppendOp("x"u8.ToArray()));
        for (int i = 0; i < 40; i++)
        {
            cluster.Write("b", $"{i}");
            cluster.RunFor(50, 50);
        }

        cluster.RunFor(10_000, 10_000);
        cluster.Resend(lost, 2_100, "a", new AppendOp("x"u8.ToArray()));
        cluster.Run();
        Assert.Equal((OpStatus.OutcomeUnknown, "x"), (cluster.ReplyTo(lost)!.Status, cluster.Read("a")));
    }

    [Fact]
    public void A_resent_operation_that_also_read_is_told_that_its_results_are_lost()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Do("a", new SetXattrOp("x", new byte[] { 1 }));
        ObjectOp[] swap = [new GetXattrOp("x"), new SetXattrOp("x", new byte[] { 2 })];
        ulong sequence = cluster.Submit("a", swap);
        cluster.Run();
        Assert.Equal([1], cluster.ReplyTo(sequence)!.Results[0].Data.ToArray());
        cluster.Resend(sequence, "a", swap);
        cluster.Run();
        Assert.Equal(OpStatus.ResultsLost, cluster.ReplyTo(sequence)!.Status);

        ObjectOp[] compare = [new CompareXattrOp("x", Comparison.Equal, new byte[] { 2 }), new SetXattrOp("x", new byte[] { 3 })];
        sequence = cluster.Submit("a", compare);
        cluster.Run();
        cluster.Resend(sequence, "a", compare);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(sequence)!.Status);
    }

    [Fact]
    public void A_lost_write_is_sent_again()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        bool lost = false;
        cluster.Passes = (_, to, message) => lost || message is not RepOp || to.Value != 1 || !(lost = true);
        ulong first = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        ulong second = cluster.Submit("b", new WriteFullOp(new byte[] { 2 }));
        cluster.RunFor(3000);
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(first)!.Status);
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(second)!.Status);
    }

    [Fact]
    public void An_osd_that_was_away_catches_up_by_the_log()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Write("gone", "x");
        cluster.Down(2, 0, 1);
        cluster.Run();
        Assert.Equal("active+undersized+degraded", cluster.Primary.LastStats!.State);
        cluster.Write("a", "two");
        cluster.Write("b", "new");
        cluster.Do("gone", new RemoveOp());
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("a=two b=new", cluster.Content(2));
    }

    /// <summary>Three OSDs, one of them out.</summary>
    [Fact]
    public void Where_no_other_can_have_the_last_copy_the_pg_is_clean_on_an_osd_that_is_out()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.NextMap([1, 0]);
        cluster.RunFor(5000);
        Assert.Equal("active+clean+remapped", cluster.Primary.LastStats!.State);
        cluster.Write("a", "two");
        Assert.Equal("a=two", cluster.Content(2));

        cluster.NextMap([0, 1, 2]);
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void A_primary_that_was_away_pulls_what_it_lacks()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        cluster.Write("a", "two");
        cluster.Up(0, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("two", cluster.Read("a"));
        Assert.Equal("a=two", cluster.Content(0));
    }

    [Fact]
    public void A_new_osd_is_backfilled_while_the_old_ones_serve()
    {
        var cluster = new TestCluster(
            4, 2, new PgOptions { LogEntriesMin = 4, LogEntriesMax = 4, LogTrimBatch = 1, BackfillScanMax = 5 }, [0, 1, 2]);
        cluster.Run();
        for (int i = 0; i < 40; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        cluster.NextMap([3, 1, 2]);
        cluster.Run();
        cluster.Write("o00", "changed");
        cluster.Write("zz", "added");
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal(3, cluster.Primary.Id.Value);
        Assert.Equal(cluster.Content(1), cluster.Content(3));
        Assert.Equal("changed", cluster.Read("o00"));
        Assert.Empty(cluster.Osds[0].Pgs); // The stray is gone.
        Assert.False(cluster.Osds[0].Store.CollectionExists(cluster.Pg));
    }

    [Fact]
    public void An_unacknowledged_write_of_a_dead_primary_is_undone()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Passes = static (_, _, message) => message is not RepOp;
        cluster.Submit("a", new WriteFullOp(Encoding.UTF8.GetBytes("lost")));
        cluster.Run();
        cluster.Passes = static (_, _, _) => true;
        Assert.Equal("a=lost", cluster.Content(0));
        cluster.Down(0, 1, 2);
        cluster.RunFor(2000);
        Assert.Equal("one", cluster.Read("a"));
        cluster.Write("b", "after");
        cluster.Up(0, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.Equal("a=one b=after", cluster.Content(0));
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void With_fewer_than_min_size_operations_wait()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Down(1, 0);
        cluster.RunFor(2000);
        ulong sequence = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.RunFor(3000);
        Assert.Null(cluster.ReplyTo(sequence));
        Assert.Contains("peered", cluster.Primary.LastStats!.State);
        cluster.Up(1, 0, 1);
        cluster.RunFor(3000);
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(sequence)!.Status);
    }

    [Fact]
    public void A_pg_waits_for_an_osd_that_may_hold_the_only_newest_writes()
    {
        var cluster = new TestCluster(3, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Run();
        cluster.Down(1, 0);
        cluster.Run();
        cluster.Write("a", "only on 0");
        cluster.Down(0);
        cluster.Up(1, 1);
        cluster.RunFor(3000);
        Assert.Equal("down+undersized", cluster.Primary.LastStats!.State);
        cluster.Up(0, 0, 1);
        cluster.RunFor(3000);
        Assert.Equal("only on 0", cluster.Read("a"));
    }

    [Fact]
    public void A_fenced_primary_serves_no_read_past_its_lease_and_the_next_one_waits_it_out()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        Assert.Equal("one", cluster.Read("a"));
        cluster.Passes = static (from, to, _) => from.Value != 0 && to.Value != 0;
        ulong early = cluster.Submit("a", new ReadOp(0, 0));
        cluster.Run();
        Assert.NotNull(cluster.ReplyTo(early));
        cluster.RunFor(cluster.Options.ReadLeaseMs);
        ulong late = cluster.Submit("a", new ReadOp(0, 0));
        cluster.RunFor(2000);
        Assert.Null(cluster.ReplyTo(late));
    }

    /// <summary>Each OSD ticks its PGs once a second, whatever they asked for.</summary>
    [Fact]
    public void The_next_primary_serves_as_soon_as_the_lease_has_ended_though_it_was_ticked_meanwhile()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        Assert.Equal("one", cluster.Read("a"));
        long leaseEndMs = cluster.Now.MonotonicMs + (cluster.Options.ReadLeaseMs * 51 / 50);
        cluster.Down(0, 1, 2);
        cluster.Run();
        ulong next = cluster.Submit("a", new WriteFullOp(new byte[1]));
        cluster.RunFor(cluster.Options.ReadLeaseMs / 2, cluster.Options.ReadLeaseMs / 2);
        Assert.Null(cluster.ReplyTo(next));
        Assert.Equal(leaseEndMs, cluster.Primary.WakesAt(cluster.Primary.Pgs.Keys.Single()));
    }

    [Fact]
    public void A_split_moves_objects_and_log_to_the_children()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        for (int i = 0; i < 16; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        cluster.NextMap(null, m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 4, PgpNum = 1 }) });
        cluster.RunFor(5000);
        for (int i = 0; i < 16; i++)
        {
            Assert.Equal($"v{i}", cluster.Read($"o{i:00}"));
        }

        Assert.Equal(4, cluster.Osds[1].Pgs.Count);
        Assert.Equal(16, cluster.Osds[0].Pgs.Values.Sum(static p => p.Info.ObjectCount));
        cluster.Osds[2].Kill();
        cluster.Osds[2].Start();
        Assert.Equal(4, cluster.Osds[2].Pgs.Count);
    }

    [Fact]
    public void A_large_object_is_recovered_in_pieces_with_all_that_belongs_to_it()
    {
        var cluster = new TestCluster(3, 2, new PgOptions { RecoveryChunkBytes = 7 }, [0, 1, 2]);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Run();
        var values = Enumerable.Range(0, 700).Select(
            i => new KeyValuePair<string, ReadOnlyMemory<byte>>($"k{i:000}", new byte[] { (byte)i })).ToList();
        cluster.Do("big", new WriteFullOp(
            Encoding.UTF8.GetBytes("a text that is longer than one piece")), new SetXattrOp("x", new byte[] { 9 }), new OmapSetOp(values));
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal("big=a text that is longer than one piece", cluster.Content(2));
        Assert.Equal(700, cluster.Osds[2].Store.GetOmapRange(cluster.Pg, cluster.Object("big"), null, 1000).Count);
        Assert.Equal([9], cluster.Osds[2].Store.GetXattr(cluster.Pg, cluster.Object("big"), "x"));
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void A_bad_copy_on_the_primary_is_replaced_and_the_read_served()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "good");
        cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.Object("a"));
        Assert.Equal("good", cluster.Read("a"));
        Assert.Equal("a=good", cluster.Content(0));
    }

    [Fact]
    public void A_removed_pool_takes_its_pgs_along()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.NextMap(null, static m => m with { Pools = m.Pools.Remove(1), MaxPoolId = 1 });
        cluster.Run();
        Assert.All(cluster.Osds, static o => Assert.Empty(o.Store.ListCollections()));
    }

    [Fact]
    public void A_pool_that_a_map_merely_lacks_keeps_its_data_until_one_says_that_it_was_removed()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.NextMap(null, static m => m with { Pools = m.Pools.Remove(1), MaxPoolId = 0 });
        cluster.RunFor(5000);
        Assert.All(cluster.Osds, static o => Assert.Single(o.Store.ListCollections()));
        Assert.Equal("a=one", cluster.Content(0));

        cluster.NextMap(null, static m => m with { Parent = 1, RemovedPools = IdRanges.None.Add(1) });
        cluster.Run();
        Assert.All(cluster.Osds, static o => Assert.Empty(o.Store.ListCollections()));
    }

    [Fact]
    public void Every_operation_of_a_removed_pool_is_answered()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Osds[0].DiskStalled = true;
        ulong inFlight = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.Run();
        OsdMap before = cluster.Map;
        cluster.NextMap(null, static m => m with { Pools = m.Pools.Remove(1), MaxPoolId = 1 });
        cluster.Run();
        Assert.Equal(OpStatus.NoSuchPool, cluster.ReplyTo(inFlight)?.Status);

        var late = new OsdOp(new RequestId(7, 99), cluster.Pg, cluster.Object("a"), before.Epoch, [new ReadOp(0, 0)]);
        cluster.Osds[0].Handle(cluster.Pg, new ClientOp(late, 99, cluster.Client));
        Assert.Equal(new DropClientOp(99, late.Id, cluster.Map.Epoch), Assert.Single(cluster.Drops));
    }

    [Fact]
    public void What_waits_for_a_pg_to_serve_is_given_back_for_want_of_room()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Passes = static (_, _, _) => false;
        var append = new OsdOp(new RequestId(7, 99), cluster.Pg, cluster.Object("a"), cluster.Map.Epoch, [new AppendOp(new byte[] { 1 })])
        {
            Backoff = OsdOp.NoBackoff,
        };
        cluster.Osds[0].Handle(cluster.Pg, new ClientOp(append, 99, cluster.Client));
        ulong ofOneThatObeysNoOrder = cluster.Submit("b", new AppendOp(new byte[] { 1 }));
        cluster.Osds[0].Handle(cluster.Pg, new GiveWay());
        Assert.Empty(cluster.Drops); // It serves.

        cluster.Passes = static (_, _, _) => true;
        cluster.Down([1, 2], [0]);
        cluster.Run();
        cluster.Osds[0].Handle(cluster.Pg, new GiveWay());
        Assert.Equal(new DropClientOp(99, append.Id, cluster.Map.Epoch, IsToBackOff: true), Assert.Single(cluster.Drops));

        cluster.Up(1, 0, 1);
        cluster.RunFor(3000);
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(ofOneThatObeysNoOrder)?.Status);
        cluster.Osds[0].Handle(cluster.Pg, new ClientOp(append with { MapEpoch = cluster.Map.Epoch }, 100, cluster.Client));
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.ReplyTo(100)?.Status);
        Assert.Equal("\u0001", cluster.Read("a"));
    }
}

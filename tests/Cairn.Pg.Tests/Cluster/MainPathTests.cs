using System.Text;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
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
        cluster.Primary.ReadLatencyMs = 100;
        cluster.Submit("a", new ReadOp(0, 0));
        cluster.Submit("a", new WriteFullOp("1"u8.ToArray())); // Waits for the reader.
        cluster.AdvanceMap(change: static m => m with { Flags = m.Flags | OsdMapFlags.Pause });
        cluster.Submit("a", new WriteFullOp("2"u8.ToArray())); // Waits for the cluster to be unpaused.
        cluster.Primary.ReadLatencyMs = 0;
        cluster.AdvanceMap([0, 1, 2], static m =>
            m with
            {
                Flags = m.Flags & ~OsdMapFlags.Pause,
                Pools = m.Pools.SetItem(1, m.Pools[1] with { MinSize = 2 }),
            }
        );
        cluster.RunFor(5000);
        Assert.Equal("2", cluster.Read("a"));
    }

    [Fact]
    public void A_new_PG_becomes_active_and_clean()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void A_write_reaches_every_replica_and_can_be_read_back()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.Write("a", "one").Status);
        Assert.Equal("one", cluster.Read("a"));
        Assert.Equal(
            ["a=one", "a=one", "a=one"],
            [cluster.GetContent(0), cluster.GetContent(1), cluster.GetContent(2)]
        );
    }

    [Fact]
    public void A_write_is_not_acknowledged_until_it_is_durable_on_the_last_replica()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Osds[2].DiskStalled = true;
        ulong sequence = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.RunFor(3000);
        Assert.Null(cluster.FindReply(sequence));
        cluster.Osds[2].DiskStalled = false;
        cluster.RunFor(1000);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(sequence)!.Status);
    }

    [Fact]
    public void A_resent_write_is_acknowledged_and_not_applied_again()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        ulong sequence = cluster.Submit("a", new AppendOp(Encoding.UTF8.GetBytes("x")));
        cluster.Resend(sequence, "a", new AppendOp(Encoding.UTF8.GetBytes("x"))); // While it is in flight.
        cluster.Run();
        cluster.Resend(sequence, "a", new AppendOp(Encoding.UTF8.GetBytes("x"))); // And after it is committed.
        cluster.Run();
        Assert.Equal(3, cluster.Replies.Count(r => r.Reply.Status == OpStatus.Ok));
        Assert.Equal("x", cluster.Read("a"));
    }

    /// <summary>
    /// A client was disconnected, and so many other requests arrived in the meantime that its own was trimmed from the
    /// dups.
    /// </summary>
    [Theory]
    [InlineData("")]
    [InlineData("another primary")]
    [InlineData("a primary that was down")]
    [InlineData("restarts")]
    [InlineData("a split")]
    public void A_resent_write_is_rejected_if_it_may_have_been_trimmed_from_the_log(string after)
    {
        var cluster = new TestCluster(
            3,
            1,
            new PgOptions
            {
                MinLogEntries = 8,
                MaxLogEntries = 12,
                LogTrimBatch = 2,
                DupsTracked = 20,
            },
            [0, 1, 2]
        );
        cluster.Run();
        OsdOp original = cluster.CreateOp("child's", new AppendOp("x"u8.ToArray())); // A split moves it to a child.
        ulong lost = cluster.Send(original);
        cluster.RunFor(1000);
        if (after == "a primary that was down")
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
            case "a primary that was down":
                cluster.Up(1, 1, 0, 2);
                break;
            case "restarts":
                cluster.Down([0, 1, 2], []);
                cluster.Up(0, 0);
                break;
            case "a split":
                cluster.AdvanceMap(change: static m =>
                    m with
                    {
                        Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 4 }),
                    }
                );
                break;
            default:
                break;
        }

        cluster.RunFor(5000);
        cluster.Send(original with { IsResend = true });
        cluster.RunFor(1000);
        Assert.Equal(OpStatus.OutcomeUnknown, cluster.FindReply(lost)!.Status);
        cluster.Send(original); // A duplicate that was in transit all along.
        cluster.RunFor(1000);
        Assert.Equal("x", cluster.Read("child's"));

        // Nothing has been trimmed since it was first sent.
        ulong late = cluster.Send(cluster.CreateOp("child's", new AppendOp("y"u8.ToArray())) with { IsResend = true });
        cluster.RunFor(1000);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(late)!.Status);
        Assert.Equal("xy", cluster.Read("child's"));
    }

    /// <summary>
    /// The write is applied, its reply is lost, it is trimmed from the log, and the primary fails. The next primary
    /// cannot know the outcome, regardless of either wall clock.
    /// </summary>
    [Theory]
    [InlineData(4_000, 0)]
    [InlineData(3_600_000, 0)]
    [InlineData(-3_600_000, 0)]
    [InlineData(0, 4_000)]
    [InlineData(0, -3_600_000)]
    public void A_wrong_wall_clock_neither_applies_an_operation_twice_nor_rejects_one(
        long deadAheadMs,
        long nextAheadMs
    )
    {
        var cluster = new TestCluster(
            3,
            1,
            new PgOptions
            {
                MinLogEntries = 8,
                MaxLogEntries = 12,
                LogTrimBatch = 2,
                DupsTracked = 20,
            },
            [0, 1, 2]
        );
        cluster.Osds[0].ClockSkewMs = deadAheadMs;
        cluster.Osds[1].ClockSkewMs = nextAheadMs;
        cluster.Run();
        OsdOp original = cluster.CreateOp("a", new AppendOp("x"u8.ToArray()));
        ulong lost = cluster.Send(original);
        for (int i = 0; i < 40; i++)
        {
            cluster.Write("b", $"{i}");
            cluster.RunFor(100, 50);
        }

        cluster.Down(0, 1, 2);
        cluster.RunFor(1000);
        cluster.Send(original with { IsResend = true });

        // In flight when the primary failed.
        ulong late = cluster.Send(cluster.CreateOp("b", new AppendOp("y"u8.ToArray())) with { IsResend = true });
        cluster.RunFor(1000);
        Assert.Equal((OpStatus.OutcomeUnknown, "x"), (cluster.FindReply(lost)!.Status, cluster.Read("a")));
        Assert.Equal((OpStatus.Ok, "39y"), (cluster.FindReply(late)!.Status, cluster.Read("b")));
    }

    [Fact]
    public void A_write_that_was_resent_while_the_primary_was_stalled_is_not_applied_again()
    {
        var cluster = new TestCluster(
            3,
            1,
            new PgOptions
            {
                MinLogEntries = 8,
                MaxLogEntries = 12,
                LogTrimBatch = 2,
                DupsTracked = 20,
            },
            [0, 1, 2]
        );
        cluster.Run();
        OsdOp original = cluster.CreateOp("a", new AppendOp("x"u8.ToArray()));
        ulong lost = cluster.Send(original);
        for (int i = 0; i < 40; i++)
        {
            cluster.Write("b", $"{i}");
            cluster.RunFor(50, 50);
        }

        cluster.RunFor(10_000, 10_000);
        cluster.Send(original with { IsResend = true });
        cluster.Run();
        Assert.Equal((OpStatus.OutcomeUnknown, "x"), (cluster.FindReply(lost)!.Status, cluster.Read("a")));
    }

    [Fact]
    public void A_resent_operation_whose_results_are_too_large_for_the_log_gets_ResultsLost()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        byte[] large = [.. Enumerable.Repeat((byte)1, 200)];
        cluster.Execute("a", new SetXattrOp("x", large));
        ObjectOp[] swap = [new GetXattrOp("x"), new SetXattrOp("x", new byte[] { 2 })];
        ulong sequence = cluster.Submit("a", swap);
        cluster.Run();
        Assert.Equal(large, cluster.FindReply(sequence)!.Results[0].Data.ToArray());
        cluster.Resend(sequence, "a", swap);
        cluster.Run();
        Assert.Equal(OpStatus.ResultsLost, cluster.FindReply(sequence)!.Status);

        ObjectOp[] compare =
        [
            new CompareXattrOp("x", Comparison.Equal, new byte[] { 2 }),
            new SetXattrOp("x", new byte[] { 3 }),
        ];
        sequence = cluster.Submit("a", compare);
        cluster.Run();
        cluster.Resend(sequence, "a", compare);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.FindReply(sequence)!.Status);
    }

    [Fact]
    public void A_lost_replica_write_is_resent()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        bool lost = false;
        cluster.MessageFilter = (_, to, message) => lost || message is not RepOp || to.Value != 1 || !(lost = true);
        ulong first = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        ulong second = cluster.Submit("b", new WriteFullOp(new byte[] { 2 }));
        cluster.RunFor(3000);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(first)!.Status);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(second)!.Status);
    }

    [Fact]
    public void An_OSD_that_was_down_catches_up_by_log_based_recovery()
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
        cluster.Execute("gone", new RemoveOp());
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("a=two b=new", cluster.GetContent(2));
    }

    /// <summary>Three OSDs, one of them out.</summary>
    [Fact]
    public void The_PG_is_clean_on_an_out_OSD_if_no_other_can_hold_the_last_replica()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.AdvanceMap([1, 0]);
        cluster.RunFor(5000);
        Assert.Equal("active+clean+remapped", cluster.Primary.LastStats!.State);
        cluster.Write("a", "two");
        Assert.Equal("a=two", cluster.GetContent(2));

        cluster.AdvanceMap([0, 1, 2]);
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void A_primary_that_was_down_pulls_its_missing_objects()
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
        Assert.Equal("a=two", cluster.GetContent(0));
    }

    [Fact]
    public void A_new_OSD_is_backfilled_while_the_old_ones_serve()
    {
        var cluster = new TestCluster(
            4,
            2,
            new PgOptions
            {
                MinLogEntries = 4,
                MaxLogEntries = 4,
                LogTrimBatch = 1,
                MaxBackfillScan = 5,
            },
            [0, 1, 2]
        );
        cluster.Run();
        for (int i = 0; i < 40; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        cluster.AdvanceMap([3, 1, 2]);
        cluster.Run();
        cluster.Write("o00", "changed");
        cluster.Write("zz", "added");
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal(3, cluster.Primary.Id.Value);
        Assert.Equal(cluster.GetContent(1), cluster.GetContent(3));
        Assert.Equal("changed", cluster.Read("o00"));
        Assert.Empty(cluster.Osds[0].Pgs); // The stray was removed.
        Assert.False(cluster.Osds[0].Store.CollectionExists(cluster.Pg));
    }

    [Fact]
    public void An_unacknowledged_write_of_a_failed_primary_is_rolled_back()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        cluster.Submit("a", new WriteFullOp(Encoding.UTF8.GetBytes("lost")));
        cluster.Run();
        cluster.MessageFilter = static (_, _, _) => true;
        Assert.Equal("a=lost", cluster.GetContent(0));
        cluster.Down(0, 1, 2);
        cluster.RunFor(2000);
        Assert.Equal("one", cluster.Read("a"));
        cluster.Write("b", "after");
        cluster.Up(0, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.Equal("a=one b=after", cluster.GetContent(0));
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void Operations_wait_while_the_PG_is_below_min_size()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Down(1, 0);
        cluster.RunFor(2000);
        ulong sequence = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.RunFor(3000);
        Assert.Null(cluster.FindReply(sequence));
        Assert.Contains("peered", cluster.Primary.LastStats!.State);
        cluster.Up(1, 0, 1);
        cluster.RunFor(3000);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(sequence)!.Status);
    }

    [Fact]
    public void A_PG_waits_for_an_OSD_that_may_have_the_only_copy_of_the_newest_writes()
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
    public void A_partitioned_primary_serves_no_reads_after_its_lease_expires()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        Assert.Equal("one", cluster.Read("a"));
        cluster.MessageFilter = static (from, to, _) => from.Value != 0 && to.Value != 0;
        ulong early = cluster.Submit("a", new ReadOp(0, 0));
        cluster.Run();
        Assert.NotNull(cluster.FindReply(early));
        cluster.RunFor(cluster.Options.ReadLeaseMs);
        ulong late = cluster.Submit("a", new ReadOp(0, 0));
        cluster.RunFor(2000);
        Assert.Null(cluster.FindReply(late));
    }

    /// <summary>Each OSD ticks its PGs once a second, regardless of the wakeups that they requested.</summary>
    [Fact]
    public void The_next_primary_serves_as_soon_as_the_lease_expires_despite_an_earlier_tick()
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
        Assert.Null(cluster.FindReply(next));
        Assert.Equal(leaseEndMs, cluster.Primary.GetWakeTime(cluster.Primary.Pgs.Keys.Single()));
    }

    [Fact]
    public void A_split_moves_objects_and_log_entries_to_the_children()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        for (int i = 0; i < 16; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        cluster.AdvanceMap(null, m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 4, PgpNum = 1 }) });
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
    public void A_large_object_is_recovered_in_chunks_with_its_xattrs_and_omap()
    {
        var cluster = new TestCluster(3, 2, new PgOptions { RecoveryChunkBytes = 7 }, [0, 1, 2]);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Run();
        var values = Enumerable
            .Range(0, 700)
            .Select(i => new KeyValuePair<string, ReadOnlyMemory<byte>>($"k{i:000}", new byte[] { (byte)i }))
            .ToList();
        cluster.Execute(
            "big",
            new WriteFullOp(Encoding.UTF8.GetBytes("a text that is longer than one piece")),
            new SetXattrOp("x", new byte[] { 9 }),
            new OmapSetOp(values)
        );
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal("big=a text that is longer than one piece", cluster.GetContent(2));
        Assert.Equal(700, cluster.Osds[2].Store.GetOmapRange(cluster.Pg, cluster.GetObjectId("big"), null, 1000).Count);
        Assert.Equal([9], cluster.Osds[2].Store.GetXattr(cluster.Pg, cluster.GetObjectId("big"), "x"));
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void A_corrupt_copy_on_the_primary_is_repaired_and_the_read_is_served()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "good");
        cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a"));
        Assert.Equal("good", cluster.Read("a"));
        Assert.Equal("a=good", cluster.GetContent(0));
    }

    [Fact]
    public void Removing_a_pool_removes_its_PGs()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.AdvanceMap(null, static m => m with { Pools = m.Pools.Remove(1), MaxPoolId = 1 });
        cluster.Run();
        Assert.All(cluster.Osds, static o => Assert.Empty(o.Store.ListCollections()));
    }

    [Fact]
    public void A_pool_that_is_absent_from_a_map_keeps_its_data_until_a_map_records_its_removal()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.AdvanceMap(null, static m => m with { Pools = m.Pools.Remove(1), MaxPoolId = 0 });
        cluster.RunFor(5000);
        Assert.All(cluster.Osds, static o => Assert.Single(o.Store.ListCollections()));
        Assert.Equal("a=one", cluster.GetContent(0));

        cluster.AdvanceMap(null, static m => m with { Parent = 1, RemovedPools = IdRangeSet.None.Add(1) });
        cluster.Run();
        Assert.All(cluster.Osds, static o => Assert.Empty(o.Store.ListCollections()));
    }

    [Fact]
    public void Every_operation_on_a_removed_pool_gets_a_reply()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Osds[0].DiskStalled = true;
        ulong inFlight = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.Run();
        OsdMap before = cluster.Map;
        cluster.AdvanceMap(null, static m => m with { Pools = m.Pools.Remove(1), MaxPoolId = 1 });
        cluster.Run();
        Assert.Equal(OpStatus.NoSuchPool, cluster.FindReply(inFlight)?.Status);

        var late = new OsdOp(
            new RequestId(7, 99),
            cluster.Pg,
            cluster.GetObjectId("a"),
            before.Epoch,
            [new ReadOp(0, 0)]
        );
        cluster.Osds[0].Handle(cluster.Pg, new ClientOp(late, 99, cluster.Client));
        Assert.Equal(new DropClientOp(99, late.Id, cluster.Map.Epoch), Assert.Single(cluster.Drops));
    }

    [Fact]
    public void Operations_waiting_for_an_inactive_PG_are_backed_off_when_memory_is_short()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.MessageFilter = static (_, _, _) => false;
        var append = new OsdOp(
            new RequestId(7, 99),
            cluster.Pg,
            cluster.GetObjectId("a"),
            cluster.Map.Epoch,
            [new AppendOp(new byte[] { 1 })]
        )
        {
            Backoff = OsdOp.NoBackoff,
        };
        cluster.Osds[0].Handle(cluster.Pg, new ClientOp(append, 99, cluster.Client));
        ulong withoutBackoffSupport = cluster.Submit("b", new AppendOp(new byte[] { 1 }));
        cluster.Osds[0].Handle(cluster.Pg, new BackoffRequested());
        Assert.Empty(cluster.Drops); // The PG is active.

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.Down([1, 2], [0]);
        cluster.Run();
        cluster.Osds[0].Handle(cluster.Pg, new BackoffRequested());
        Assert.Equal(new DropClientOp(99, append.Id, cluster.Map.Epoch, IsBackoff: true), Assert.Single(cluster.Drops));

        cluster.Up(1, 0, 1);
        cluster.RunFor(3000);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(withoutBackoffSupport)?.Status);
        cluster
            .Osds[0]
            .Handle(cluster.Pg, new ClientOp(append with { MapEpoch = cluster.Map.Epoch }, 100, cluster.Client));
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.FindReply(100)?.Status);
        Assert.Equal("\u0001", cluster.Read("a"));
    }
}

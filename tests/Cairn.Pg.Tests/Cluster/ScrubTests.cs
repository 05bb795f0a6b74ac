using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;
using Cairn.Pg.Scrub;
using Cairn.Simulation.Stores;

namespace Cairn.Pg.Tests.Cluster;

public sealed class ScrubTests
{
    [Fact]
    public void A_replica_does_not_restart_reading_a_chunk_when_the_request_is_repeated()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        int replies = 0;
        cluster.MessageFilter = (_, _, message) => message is not ScrubMap || ++replies > 0;
        var request = new MessageReceived(
            new OsdId(0),
            new ScrubRequest(1, null, null, Deep: true) { Pg = cluster.Pg, Epoch = cluster.Map.Epoch }
        );
        cluster.Osds[1].Handle(cluster.Pg, request);
        cluster.Osds[1].Handle(cluster.Pg, request);
        cluster.Run();
        Assert.Equal(1, replies);
        cluster.Osds[1].Handle(cluster.Pg, request); // The reply was lost.
        cluster.Run();
        Assert.Equal(2, replies);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_PG_with_one_replica_is_scrubbed_in_chunks_like_any_other(bool deep)
    {
        TestCluster cluster = CreateClusterWithObjects(60, copies: 1);
        cluster.Primary.Handle(cluster.Pg, new ScrubCommand(deep, Repair: false));
        cluster.Primary.Handle(cluster.Pg, new ReservationGranted(ReservationKind.Scrub));
        Assert.True(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        cluster.Run();
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal(cluster.Now.UnixMs, cluster.Primary.LastStats!.LastScrubUnixMs);
    }

    [Fact]
    public void A_large_omap_is_scrubbed_in_steps_and_its_last_key_still_counts()
    {
        TestCluster cluster = CreateClusterWithObjects(1, copies: 3);
        ObjectId id = cluster.GetObjectId("o0");
        foreach (int osd in (int[])[0, 1, 2])
        {
            StoreTransaction keys = new StoreTransaction().Add(new SetOmap(id, "last", new[] { (byte)(osd / 2) }));
            Assert.All(Enumerable.Range(0, 5000), i => keys.Add(new SetOmap(id, $"{i}", new byte[1])));
            cluster.Osds[osd].Store.Submit(cluster.Pg, keys);
        }

        int replies = 0;
        cluster.MessageFilter = (_, _, message) => message is not ScrubMap || ++replies > 0;
        cluster
            .Osds[1]
            .Handle(
                cluster.Pg,
                new MessageReceived(
                    new OsdId(0),
                    new ScrubRequest(1000, null, null, Deep: false) { Pg = cluster.Pg, Epoch = cluster.Map.Epoch }
                )
            );
        Assert.Equal(0, replies);
        cluster.Run();
        Assert.Equal(1, replies);

        Scrub(cluster, deep: false, repair: false);
        Assert.Equal(1, cluster.Primary.LastStats!.ScrubErrors);
    }

    /// <summary>
    /// Runs once with stable members and once with changing ones, when replicas exchange the later of their two stamps.
    /// </summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_scrub_stamp_from_a_wrong_clock_does_not_postpone_the_next_scrub(bool changes)
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        cluster.ClockSkewMs = 365L * 86_400_000;
        Scrub(cluster, deep: true, repair: false);
        cluster.ClockSkewMs = 0;
        for (int i = 0; i < 2 && changes; i++)
        {
            cluster.Down(0, 1, 2);
            cluster.RunFor(3000);
            cluster.Up(0, 0, 1, 2);
        }

        cluster.RunFor(5000);
        PgStats stats = cluster.Primary.LastStats!;
        Assert.InRange(stats.LastScrubUnixMs, cluster.Now.UnixMs - 20_000, cluster.Now.UnixMs);
        Assert.InRange(stats.LastDeepScrubUnixMs, cluster.Now.UnixMs - 20_000, cluster.Now.UnixMs);
        Assert.Equal(1, stats.ScrubErrors);
    }

    [Fact]
    public void A_shallow_scrub_does_not_clear_deep_scrub_errors()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        Scrub(cluster, deep: true, repair: false);
        Assert.Equal(
            (1, "active+clean+inconsistent"),
            (cluster.Primary.LastStats!.ScrubErrors, cluster.Primary.LastStats.State)
        );
        Scrub(cluster, deep: false, repair: false);
        Assert.Equal(
            (1, "active+clean+inconsistent"),
            (cluster.Primary.LastStats!.ScrubErrors, cluster.Primary.LastStats.State)
        );
        Scrub(cluster, deep: true, repair: true);
        Scrub(cluster, deep: false, repair: false);
        Assert.Equal((0, "active+clean"), (cluster.Primary.LastStats!.ScrubErrors, cluster.Primary.LastStats.State));
    }

    [Fact]
    public void Scrub_errors_survive_a_change_of_primary()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        Scrub(cluster, deep: true, repair: false);
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal((new OsdId(1), 1), (cluster.Primary.Id, cluster.Primary.LastStats!.ScrubErrors));
        cluster.Up(0, 0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal((new OsdId(0), 1), (cluster.Primary.Id, cluster.Primary.LastStats!.ScrubErrors));
        Scrub(cluster, deep: true, repair: true);
        Assert.Equal(0, cluster.Primary.LastStats!.ScrubErrors);
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal(0, cluster.Primary.LastStats!.ScrubErrors);
    }

    /// <summary>The data is not read again, because a deep scrub may take hours.</summary>
    [Fact]
    public void Errors_on_a_disk_are_cleared_when_the_replica_is_rebuilt_on_a_new_disk()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        Scrub(cluster, deep: true, repair: false);
        PgStats found = cluster.Primary.LastStats!;
        Assert.Equal([KeyValuePair.Create(new OsdId(2), 1)], found.ScrubErrorsByOsd);

        cluster.Down(2, 0, 1);
        cluster.RunFor(3000);
        Assert.Equal(1, cluster.Primary.LastStats!.ScrubErrors);
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal(1, cluster.Primary.LastStats!.ScrubErrors); // The same disk.

        cluster.Down(2, 0, 1);
        ModelStore store = cluster.Osds[2].Store;
        store.Flush(store.Submit(cluster.Pg, new StoreTransaction().Add(new RemoveCollection())));
        var another = new Guid(9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0);
        cluster.AdvanceMap(change: m => m with { Osds = m.Osds.SetItem(2, m.Osds[2]! with { Uuid = another }) });
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(3000);
        PgStats after = cluster.Primary.LastStats!;
        Assert.Equal(
            (0, "active+clean", found.LastDeepScrubUnixMs),
            (after.ScrubErrors, after.State, after.LastDeepScrubUnixMs)
        );
        Assert.Empty(cluster.Primary[cluster.Pg].Inconsistencies);
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal(0, cluster.Primary.LastStats!.ScrubErrors); // The replicas were notified.
    }

    [Fact]
    public void A_primary_that_knows_of_errors_but_not_their_OSDs_scrubs_to_locate_them()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        Scrub(cluster, deep: true, repair: false);
        cluster.AdvanceMap([1, 0, 2]);
        cluster.RunFor(10_000);
        Assert.Equal([KeyValuePair.Create(new OsdId(2), 1)], cluster.Primary.LastStats!.ScrubErrorsByOsd);
    }

    [Fact]
    public void A_deep_scrub_reads_a_few_large_objects_at_a_time()
    {
        TestCluster cluster = CreateClusterWithObjects(5, copies: 3);
        ObjectId[] inOrder = [.. Enumerable.Range(0, 5).Select(i => cluster.GetObjectId($"o{i}")).Order()];
        Assert.All(inOrder, id => cluster.Execute(id.Name, new TruncateOp(6 << 20)));
        var ends = new HashSet<ObjectId?>();
        cluster.MessageFilter = (_, _, message) =>
        {
            if (message is ScrubRequest chunk)
            {
                ends.Add(chunk.UpTo);
            }

            return true;
        };
        long requestedAt = cluster.Now.UnixMs;
        Scrub(cluster, deep: true, repair: false);
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal([inOrder[1], inOrder[3], null], ends);
        Assert.InRange(cluster.Primary.LastStats!.LastDeepScrubUnixMs, requestedAt, cluster.Now.UnixMs);
    }

    [Fact]
    public void Writes_preempt_a_scrub_into_smaller_chunks_and_block_only_after_repeated_preemption()
    {
        TestCluster cluster = CreateClusterWithObjects(5, copies: 3);
        ObjectId[] objects = [.. Enumerable.Range(0, 5).Select(i => cluster.GetObjectId($"o{i}"))];
        int CountBlocked() => objects.Count(cluster.Primary[cluster.Pg].Core.Scrub.BlocksWrite);
        int replies = 0;
        cluster.MessageFilter = (_, _, message) => message is not ScrubMap || replies-- > 0;
        Scrub(cluster, deep: true, repair: false);
        for (int i = 0; i < 5; i++)
        {
            Assert.Equal(0, CountBlocked());
            Assert.All(objects, id => cluster.Execute(id.Name, new TruncateOp(100)));
            replies = 2; // From both replicas, for one chunk.
            cluster.RunFor(1500);
        }

        Assert.Equal(1, CountBlocked());
        Assert.True(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(3000);
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal(0, cluster.Primary[cluster.Pg].Core.Scrub.ErrorCount);
    }

    [Fact]
    public void A_write_that_is_trimmed_from_the_log_before_its_chunk_is_read_is_not_an_error()
    {
        TestCluster cluster = CreateClusterWithObjects(40, copies: 3);
        string[] inOrder = [.. Enumerable.Range(0, 40).Select(static i => $"o{i}").OrderBy(cluster.GetObjectId)];
        cluster.MessageFilter = static (_, _, message) => message is not ScrubMap;
        Scrub(cluster, deep: false, repair: false);
        // The primary has already scanned it, and the request to the replicas will be resent.
        cluster.Execute(inOrder[0], new TruncateOp(100));
        for (int i = 0; i < 1000; i++)
        {
            cluster.Execute(inOrder[^1], new TruncateOp((ulong)i));
        }

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal(0, cluster.Primary[cluster.Pg].Core.Scrub.ErrorCount);
    }

    [Fact]
    public void A_scrub_requested_during_peering_runs_once_the_PG_is_clean()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        cluster.MessageFilter = static (_, _, message) => message is not PgNotify;
        cluster.AdvanceMap([0, 1, 2], m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { MinSize = 2 }) });
        cluster.RunFor(1000);
        Assert.False(cluster.Primary[cluster.Pg].Core.IsActive);
        long requestedAt = cluster.Now.UnixMs;
        cluster.Primary.Handle(cluster.Pg, new ScrubCommand(Deep: false, Repair: false));
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.InRange(cluster.Primary.LastStats.LastScrubUnixMs, requestedAt, cluster.Now.UnixMs);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_repeated_request_causes_exactly_one_scrub(bool isFirstLost)
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        cluster.RunFor(1000);
        ScrubCommand repeated = new(Deep: true, Repair: false, cluster.Now.UnixMs);
        HashSet<ulong> scrubs = [];
        cluster.MessageFilter = (_, _, message) =>
            message is not ScrubRequest request || scrubs.Add(request.Sequence) || true;

        cluster.Primary.Handle(cluster.Pg, isFirstLost ? repeated : repeated with { FirstRequestedUnixMs = 0 });
        cluster.Primary.Handle(cluster.Pg, repeated);
        cluster.RunFor(3000);
        cluster.Primary.Handle(cluster.Pg, repeated);
        cluster.RunFor(3000);

        Assert.Single(scrubs);
    }

    [Fact]
    public void A_requested_scrub_that_is_interrupted_runs_in_the_next_interval()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        cluster.MessageFilter = static (_, _, message) => message is not ScrubMap;
        long requestedAt = cluster.Now.UnixMs;
        Scrub(cluster, deep: true, repair: false);
        Assert.True(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.AdvanceMap([0, 1, 2], m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { MinSize = 2 }) });
        cluster.RunFor(5000);
        Assert.InRange(cluster.Primary.LastStats!.LastDeepScrubUnixMs, requestedAt + 1, cluster.Now.UnixMs);
        long done = cluster.Primary.LastStats.LastDeepScrubUnixMs;
        cluster.RunFor(5000);
        Assert.Equal(done, cluster.Primary.LastStats.LastDeepScrubUnixMs);
    }

    [Fact]
    public void Inconsistent_objects_are_listed_until_they_are_repaired()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        Scrub(cluster, deep: true, repair: false);
        Scrub(cluster, deep: false, repair: false); // A shallow scrub does not read data.
        InconsistentObject found = Assert.Single(cluster.Primary[cluster.Pg].Inconsistencies);
        Assert.Equal((cluster.GetObjectId("o1"), new OsdId(0)), (found.Object, found.AuthoritativeOsd));
        Assert.Equal(
            KeyValuePair.Create(new PeerId(new OsdId(1)), ScrubErrors.ReadError),
            Assert.Single(found.ErrorsByOsd)
        );
        Scrub(cluster, deep: true, repair: true);
        Assert.Empty(cluster.Primary[cluster.Pg].Inconsistencies);
    }

    /// <summary>Otherwise the primary would wait forever for a version that no OSD has any more.</summary>
    [Fact]
    public void An_object_written_since_the_scrub_is_not_repaired_even_if_the_write_was_trimmed_from_the_log()
    {
        TestCluster cluster = CreateClusterWithObjects(
            100,
            copies: 3,
            new PgOptions
            {
                MinLogEntries = 8,
                MaxLogEntries = 12,
                LogTrimBatch = 2,
            }
        );
        ObjectId first = cluster.Osds[0].Store.ListObjects(cluster.Pg, null, 1)[0].Id;
        Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, first));
        cluster.MessageFilter = static (_, _, message) => message is not ScrubRequest { After: not null };
        Scrub(cluster, deep: true, repair: true);
        cluster.Write(first.Name, "new");
        for (int i = 0; i < 30; i++)
        {
            cluster.Write($"other-{i}", "text");
        }

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10_000);
        Assert.Equal("active+clean+inconsistent", cluster.Primary.LastStats!.State);
        Assert.Equal("new", cluster.Read(first.Name));
        Scrub(cluster, deep: true, repair: true);
        Assert.Equal("active+clean", cluster.Primary.LastStats.State);
    }

    /// <summary>
    /// The write was admitted before the scrub reached the object, and was reading the data to compare with.
    /// </summary>
    [Fact]
    public void A_write_that_was_still_comparing_when_its_object_was_found_inconsistent_is_detected()
    {
        TestCluster cluster = CreateClusterWithObjects(100, copies: 3);
        TestOsd primary = cluster.Osds[0];
        ObjectId first = primary.Store.ListObjects(cluster.Pg, null, 1)[0].Id;
        primary.Store.Flush(
            primary.Store.Submit(cluster.Pg, new StoreTransaction().Add(new SetXattr(first, "stray", new byte[] { 1 })))
        );
        cluster.MessageFilter = static (_, _, message) => message is not ScrubRequest { After: not null };
        primary.ReadLatencyMs = 1000;
        cluster.Submit(first.Name, new CompareExtentOp(0, "text"u8.ToArray()), new WriteFullOp("new"u8.ToArray()));
        cluster.Run();
        primary.ReadLatencyMs = 0;
        Scrub(cluster, deep: true, repair: true);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10_000);
        Assert.DoesNotContain("unfound", cluster.Primary.LastStats!.State);
        Assert.Equal("new", cluster.Read(first.Name));
    }

    [Fact]
    public void The_errors_of_an_OSD_that_was_marked_out_while_it_was_down_are_reported_again_when_it_returns()
    {
        TestCluster cluster = new(4, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "text");
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        Scrub(cluster, deep: true, repair: false);
        cluster.Down(2, 0, 1, 3);
        cluster.RunFor(30_000);
        Assert.Equal(("active+clean", 0), (cluster.Primary.LastStats!.State, cluster.Primary.LastStats.ScrubErrors));

        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(30_000);

        Assert.Equal(1, cluster.Primary.LastStats.ScrubErrors);
    }

    [Fact]
    public void A_primary_that_was_replaced_in_the_meantime_does_not_list_its_old_findings()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        Scrub(cluster, deep: true, repair: false);
        cluster.AdvanceMap([1, 0, 2]);
        cluster.RunFor(3000);
        Scrub(cluster, deep: true, repair: true);
        cluster.AdvanceMap([0, 1, 2]);
        cluster.RunFor(3000);
        Assert.Equal(new OsdId(0), cluster.Primary.Id);
        Assert.Empty(cluster.Primary[cluster.Pg].Inconsistencies);
    }

    /// <summary>
    /// The missing entry is discarded with the interval, so health must not report the object as repaired.
    /// </summary>
    [Fact]
    public void An_interrupted_repair_leaves_the_error_in_place()
    {
        TestCluster cluster = CreateClusterWithObjects(3, copies: 3);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.GetObjectId("o1")));
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        Scrub(cluster, deep: true, repair: true);
        Assert.Equal(1, cluster.Primary.LastStats!.ScrubErrors);
        Assert.EndsWith("+repair", cluster.Primary.LastStats.State, StringComparison.Ordinal);

        cluster.Down(2, 0, 1);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.Equal(1, cluster.Primary.LastStats!.ScrubErrors);
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(5000);
        Scrub(cluster, deep: true, repair: true);
        cluster.RunFor(5000);
        Assert.Equal((0, "active+clean"), (cluster.Primary.LastStats!.ScrubErrors, cluster.Primary.LastStats.State));
    }

    private static void Scrub(TestCluster cluster, bool deep, bool repair)
    {
        cluster.Primary.Handle(cluster.Pg, new ScrubCommand(deep, repair));
        cluster.RunFor(3000);
    }

    private static TestCluster CreateClusterWithObjects(int count, int copies, PgOptions? options = null)
    {
        int[] set = [.. Enumerable.Range(0, copies)];
        var cluster = new TestCluster(copies, 1, options ?? new PgOptions(), set);
        cluster.AdvanceMap(set, m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { Size = copies }) });
        cluster.RunFor(3000);
        for (int i = 0; i < count; i++)
        {
            cluster.Write($"o{i}", "text");
        }

        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        return cluster;
    }
}

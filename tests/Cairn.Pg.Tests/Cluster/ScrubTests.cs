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
    public void A_copy_that_still_reads_what_it_was_asked_for_does_not_begin_again_when_asked_again()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        int answers = 0;
        cluster.Passes = (_, _, message) => message is not ScrubMap || ++answers > 0;
        var request = new MessageReceived(
            new OsdId(0), new ScrubRequest(1, null, null, Deep: true) { Pg = cluster.Pg, Epoch = cluster.Map.Epoch });
        cluster.Osds[1].Handle(cluster.Pg, request);
        cluster.Osds[1].Handle(cluster.Pg, request);
        cluster.Run();
        Assert.Equal(1, answers);
        cluster.Osds[1].Handle(cluster.Pg, request); // The answer was lost.
        cluster.Run();
        Assert.Equal(2, answers);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_pg_of_one_copy_is_scrubbed_in_steps_as_any_other(bool deep)
    {
        TestCluster cluster = WithObjects(60, copies: 1);
        cluster.Primary.Handle(cluster.Pg, new ScrubCommand(deep, Repair: false));
        cluster.Primary.Handle(cluster.Pg, new ReservationGranted(ReservationSide.Scrub));
        Assert.True(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        cluster.Run();
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal(cluster.Now.UnixMs, cluster.Primary.LastStats!.LastScrubUnixMs);
    }

    /// <summary>
    /// Once while the PG's members stay, and once when they change: then copies tell each other the later date of the two they have.
    /// </summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_scrub_dated_by_a_clock_that_went_wrong_does_not_put_off_the_next(bool changes)
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
        cluster.AheadMs = 365L * 86_400_000;
        Scrub(cluster, deep: true, repair: false);
        cluster.AheadMs = 0;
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
    public void What_only_a_deep_scrub_can_see_is_not_forgotten_by_one_that_does_not_look()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
        Scrub(cluster, deep: true, repair: false);
        Assert.Equal((1, "active+clean+inconsistent"), (cluster.Primary.LastStats!.ScrubErrors, cluster.Primary.LastStats.State));
        Scrub(cluster, deep: false, repair: false);
        Assert.Equal((1, "active+clean+inconsistent"), (cluster.Primary.LastStats!.ScrubErrors, cluster.Primary.LastStats.State));
        Scrub(cluster, deep: true, repair: true);
        Scrub(cluster, deep: false, repair: false);
        Assert.Equal((0, "active+clean"), (cluster.Primary.LastStats!.ScrubErrors, cluster.Primary.LastStats.State));
    }

    [Fact]
    public void What_a_scrub_found_outlives_the_primary_that_found_it()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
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

    /// <summary>The data is not read again for it: a deep scrub may take hours.</summary>
    [Fact]
    public void What_was_bad_on_a_disk_is_forgotten_when_the_copy_was_made_anew_on_another()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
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
        cluster.NextMap(change: m => m with { Osds = m.Osds.SetItem(2, m.Osds[2]! with { Uuid = another }) });
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(3000);
        PgStats after = cluster.Primary.LastStats!;
        Assert.Equal((0, "active+clean", found.LastDeepScrubUnixMs), (after.ScrubErrors, after.State, after.LastDeepScrubUnixMs));
        Assert.Empty(cluster.Primary[cluster.Pg].Inconsistencies);
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        Assert.Equal(0, cluster.Primary.LastStats!.ScrubErrors); // Replicas have heard of it.
    }

    [Fact]
    public void A_primary_that_knows_of_bad_copies_but_not_whose_they_are_looks_for_them()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
        Scrub(cluster, deep: true, repair: false);
        cluster.NextMap([1, 0, 2]);
        cluster.RunFor(10_000);
        Assert.Equal([KeyValuePair.Create(new OsdId(2), 1)], cluster.Primary.LastStats!.ScrubErrorsByOsd);
    }

    [Fact]
    public void A_deep_scrub_reads_a_few_large_objects_at_a_time()
    {
        TestCluster cluster = WithObjects(5, copies: 3);
        ObjectId[] inOrder = [.. Enumerable.Range(0, 5).Select(i => cluster.Object($"o{i}")).Order()];
        Assert.All(inOrder, id => cluster.Do(id.Name, new TruncateOp(6 << 20)));
        var ends = new HashSet<ObjectId?>();
        cluster.Passes = (_, _, message) =>
        {
            if (message is ScrubRequest chunk)
            {
                ends.Add(chunk.UpTo);
            }

            return true;
        };
        long ordered = cluster.Now.UnixMs;
        Scrub(cluster, deep: true, repair: false);
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal([inOrder[1], inOrder[3], null], ends);
        Assert.InRange(cluster.Primary.LastStats!.LastDeepScrubUnixMs, ordered, cluster.Now.UnixMs);
    }

    [Fact]
    public void Writes_have_a_scrub_begin_again_in_smaller_pieces_and_wait_only_when_it_would_never_end()
    {
        TestCluster cluster = WithObjects(5, copies: 3);
        ObjectId[] objects = [.. Enumerable.Range(0, 5).Select(i => cluster.Object($"o{i}"))];
        int Blocked() => objects.Count(cluster.Primary[cluster.Pg].Core.Scrub.Blocks);
        int answers = 0;
        cluster.Passes = (_, _, message) => message is not ScrubMap || answers-- > 0;
        Scrub(cluster, deep: true, repair: false);
        for (int i = 0; i < 5; i++)
        {
            Assert.Equal(0, Blocked());
            Assert.All(objects, id => cluster.Do(id.Name, new TruncateOp(100)));
            answers = 2; // Of both replicas, for one chunk.
            cluster.RunFor(1500);
        }

        Assert.Equal(1, Blocked());
        Assert.True(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        cluster.Passes = static (_, _, _) => true;
        cluster.RunFor(3000);
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal(0, cluster.Primary[cluster.Pg].Core.Scrub.ErrorCount);
    }

    [Fact]
    public void A_write_that_the_log_has_forgotten_when_its_chunk_is_read_is_no_error()
    {
        TestCluster cluster = WithObjects(40, copies: 3);
        string[] inOrder = [.. Enumerable.Range(0, 40).Select(static i => $"o{i}").OrderBy(cluster.Object)];
        cluster.Passes = static (_, _, message) => message is not ScrubMap;
        Scrub(cluster, deep: false, repair: false);
        cluster.Do(inOrder[0], new TruncateOp(100)); // The primary has looked at it, and the replicas will be asked again.
        for (int i = 0; i < 1000; i++)
        {
            cluster.Do(inOrder[^1], new TruncateOp((ulong)i));
        }

        cluster.Passes = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.False(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        Assert.Equal(0, cluster.Primary[cluster.Pg].Core.Scrub.ErrorCount);
    }

    [Fact]
    public void A_scrub_ordered_while_the_pg_peers_is_done_once_it_is_clean()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        cluster.Passes = static (_, _, message) => message is not PgNotify;
        cluster.NextMap([0, 1, 2], m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { MinSize = 2 }) });
        cluster.RunFor(1000);
        Assert.False(cluster.Primary[cluster.Pg].Core.IsActive);
        long ordered = cluster.Now.UnixMs;
        cluster.Primary.Handle(cluster.Pg, new ScrubCommand(Deep: false, Repair: false));
        cluster.Passes = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.InRange(cluster.Primary.LastStats.LastScrubUnixMs, ordered, cluster.Now.UnixMs);
    }

    [Fact]
    public void An_ordered_scrub_that_a_new_interval_ends_is_done_in_that()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        cluster.Passes = static (_, _, message) => message is not ScrubMap;
        long ordered = cluster.Now.UnixMs;
        Scrub(cluster, deep: true, repair: false);
        Assert.True(cluster.Primary[cluster.Pg].Core.Scrub.IsScrubbing);
        cluster.Passes = static (_, _, _) => true;
        cluster.NextMap([0, 1, 2], m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { MinSize = 2 }) });
        cluster.RunFor(5000);
        Assert.InRange(cluster.Primary.LastStats!.LastDeepScrubUnixMs, ordered + 1, cluster.Now.UnixMs);
        long done = cluster.Primary.LastStats.LastDeepScrubUnixMs;
        cluster.RunFor(5000);
        Assert.Equal(done, cluster.Primary.LastStats.LastDeepScrubUnixMs);
    }

    [Fact]
    public void Bad_copies_are_named_until_they_are_repaired()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
        Scrub(cluster, deep: true, repair: false);
        Scrub(cluster, deep: false, repair: false); // Does not look at data.
        InconsistentObject found = Assert.Single(cluster.Primary[cluster.Pg].Inconsistencies);
        Assert.Equal((cluster.Object("o1"), new OsdId(0)), (found.Object, found.Good));
        Assert.Equal(KeyValuePair.Create(new OsdId(1), ScrubErrors.ReadError), Assert.Single(found.Bad));
        Scrub(cluster, deep: true, repair: true);
        Assert.Empty(cluster.Primary[cluster.Pg].Inconsistencies);
    }

    /// <summary>Else the primary would wait for ever for a version of it that nobody has any more.</summary>
    [Fact]
    public void What_was_written_since_it_was_found_is_not_repaired_though_the_log_has_forgotten_that()
    {
        TestCluster cluster = WithObjects(100, copies: 3, new PgOptions { LogEntriesMin = 8, LogEntriesMax = 12, LogTrimBatch = 2 });
        ObjectId first = cluster.Osds[0].Store.ListObjects(cluster.Pg, null, 1)[0].Id;
        Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, first));
        cluster.Passes = static (_, _, message) => message is not ScrubRequest { After: not null };
        Scrub(cluster, deep: true, repair: true);
        cluster.Write(first.Name, "new");
        for (int i = 0; i < 30; i++)
        {
            cluster.Write($"other-{i}", "text");
        }

        cluster.Passes = static (_, _, _) => true;
        cluster.RunFor(10_000);
        Assert.Equal("active+clean+inconsistent", cluster.Primary.LastStats!.State);
        Assert.Equal("new", cluster.Read(first.Name));
        Scrub(cluster, deep: true, repair: true);
        Assert.Equal("active+clean", cluster.Primary.LastStats.State);
    }

    /// <summary>It had been let in before the scrub looked at the object, and read what it was to compare with.</summary>
    [Fact]
    public void A_write_that_was_still_comparing_when_its_object_was_found_bad_counts_too()
    {
        TestCluster cluster = WithObjects(100, copies: 3);
        TestOsd primary = cluster.Osds[0];
        ObjectId first = primary.Store.ListObjects(cluster.Pg, null, 1)[0].Id;
        primary.Store.Flush(primary.Store.Submit(cluster.Pg, new StoreTransaction().Add(new SetXattr(first, "stray", new byte[] { 1 }))));
        cluster.Passes = static (_, _, message) => message is not ScrubRequest { After: not null };
        primary.ReadMs = 1000;
        cluster.Submit(first.Name, new CompareExtentOp(0, "text"u8.ToArray()), new WriteFullOp("new"u8.ToArray()));
        cluster.Run();
        primary.ReadMs = 0;
        Scrub(cluster, deep: true, repair: true);
        cluster.Passes = static (_, _, _) => true;
        cluster.RunFor(10_000);
        Assert.DoesNotContain("unfound", cluster.Primary.LastStats!.State);
        Assert.Equal("new", cluster.Read(first.Name));
    }

    [Fact]
    public void A_primary_that_was_replaced_meanwhile_does_not_name_what_it_found_before()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
        Scrub(cluster, deep: true, repair: false);
        cluster.NextMap([1, 0, 2]);
        cluster.RunFor(3000);
        Scrub(cluster, deep: true, repair: true);
        cluster.NextMap([0, 1, 2]);
        cluster.RunFor(3000);
        Assert.Equal(new OsdId(0), cluster.Primary.Id);
        Assert.Empty(cluster.Primary[cluster.Pg].Inconsistencies);
    }

    /// <summary>That the copy is wanted is forgotten with the interval: health must not call it repaired.</summary>
    [Fact]
    public void A_repair_that_was_cut_off_is_still_to_be_done()
    {
        TestCluster cluster = WithObjects(3, copies: 3);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.Object("o1")));
        cluster.Passes = static (_, _, message) => message is not Push;
        Scrub(cluster, deep: true, repair: true);
        Assert.Equal(1, cluster.Primary.LastStats!.ScrubErrors);

        cluster.Down(2, 0, 1);
        cluster.Passes = static (_, _, _) => true;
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

    private static TestCluster WithObjects(int count, int copies, PgOptions? options = null)
    {
        int[] set = [.. Enumerable.Range(0, copies)];
        var cluster = new TestCluster(copies, 1, options ?? new PgOptions(), set);
        cluster.NextMap(set, m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { Size = copies }) });
        cluster.RunFor(3000);
        for (int i = 0; i < count; i++)
        {
            cluster.Write($"o{i}", "text");
        }

        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        return cluster;
    }
}

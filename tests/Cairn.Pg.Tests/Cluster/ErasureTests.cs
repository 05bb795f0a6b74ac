using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// A 2+2 pool on OSDs 0 to 3. The simulator covers crashes; these cases need a particular order of events.
/// </summary>
public sealed class ErasureTests
{
    private const string Text = "The quick brown fox jumps over the lazy dog";

    private readonly TestCluster _cluster = new(
        5,
        3,
        new PgOptions
        {
            MinLogEntries = 4,
            LogTrimBatch = 1,
            DupsTracked = 4,
        },
        [0, 1, 2, 3],
        dataShards: 2
    );

    public ErasureTests()
    {
        _cluster.Run();
        _cluster.Write("a", Text);
    }

    private ObjectId Id => _cluster.GetObjectId("a");

    private PgStats Stats => _cluster.Primary.LastStats!;

    [Fact]
    public void A_shard_that_moves_serves_until_its_successor_is_complete()
    {
        _cluster.MessageFilter = static (_, _, message) => message is not Push;
        _cluster.AdvanceMap([0, 1, 2, 4]);
        _cluster.RunFor(10_000);

        Assert.Equal([0, 1, 2, 3], Stats.CompleteReplicas.Select(static o => o.Value));
        Assert.Equal(0, Stats.Degraded);

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(30_000);

        Assert.Equal([0, 1, 2, 4], Stats.CompleteReplicas.Select(static o => o.Value));
        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void An_OSD_does_not_serve_a_second_shard_while_another_one_can()
    {
        _cluster.AdvanceMap([1, int.MaxValue, 2, 3]);
        _cluster.RunFor(30_000);
        Scrub(repair: false);

        Assert.Equal([0, 1, 2, 3], Stats.Acting.Select(static o => o.Value));
        Assert.Equal(("active+clean+remapped", 0), (Stats.State, Stats.ScrubErrors));
    }

    [Fact]
    public void No_shard_is_backfilled_to_an_OSD_that_has_another_one_while_a_position_is_vacant()
    {
        for (int i = 0; i < 10; i++)
        {
            _cluster.Write("b", $"{i}");
        }

        _cluster.Down(0, 1, int.MaxValue, 2, 3);
        _cluster.RunFor(30_000);
        Assert.Equal([int.MaxValue, 1, 2, 3], Stats.Acting.Select(static o => o.Value));

        _cluster.AdvanceMap([1, 4, 2, 3]);
        _cluster.RunFor(30_000);
        Assert.Equal(("active+clean", Text), (Stats.State, _cluster.Read("a")));
    }

    [Fact]
    public void Two_shards_on_one_OSD_count_as_one_for_min_size()
    {
        _cluster.Down(0, 1, int.MaxValue, 2, 3);
        _cluster.RunFor(30_000);
        Assert.Equal([1, 1, 2, 3], Stats.Acting.Select(static o => o.Value));
        Assert.Equal("active+undersized+remapped", Stats.State);

        _cluster.Down(3, 1, int.MaxValue, 2, int.MaxValue);
        _cluster.RunFor(30_000);
        Assert.EndsWith("peered", Stats.State, StringComparison.Ordinal);
    }

    [Fact]
    public void Two_shards_on_one_OSD_share_a_reservation_because_it_may_have_only_one()
    {
        HashSet<PgId> asked = [];
        _cluster.MessageFilter = (_, _, message) =>
        {
            asked.UnionWith(message is ReserveRequest ? [message.Pg] : []);
            return true;
        };
        _cluster.Down([2, 3], [0, 1, 4, 4]);
        _cluster.RunFor(30_000);

        Assert.Equal(0, Stats.Degraded);
        Assert.Single(asked);
    }

    [Fact]
    public void An_inactive_PG_reports_which_OSDs_last_had_its_missing_shards()
    {
        _cluster.Down(3, 0, 1, 2, int.MaxValue);
        _cluster.RunFor(30_000);
        _cluster.Write("a", "newer");
        _cluster.Down([1, 2], [0, int.MaxValue, int.MaxValue, int.MaxValue]);
        _cluster.Up(3, 0, int.MaxValue, int.MaxValue, 3);
        _cluster.RunFor(30_000);

        Assert.Equal("osd.1(1) osd.2(2) osd.3(3)", string.Join(' ', Stats.MissingShards));
    }

    /// <summary>The power fails before any other shard has learned that the write is committed.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public void An_acknowledged_write_survives_if_one_disk_loses_it(int osd)
    {
        var before = _cluster.Osds[osd].Store.Content;
        _cluster.Write("a", "newer");
        RestartAll(() => _cluster.Osds[osd].Store.LoseWritesSince(before));

        Assert.Equal("newer", _cluster.Read("a"));
        Scrub(repair: false);
        Assert.Equal(("active+clean", 0), (Stats.State, Stats.ScrubErrors));
    }

    [Fact]
    public void The_commit_point_of_an_earlier_interval_does_not_discard_an_acknowledged_write()
    {
        var stale = new CommitPoint(new Epoch(1), Eversion.Zero);
        _cluster.MessageFilter = (from, to, message) =>
        {
            if (message is not PgNotify { LastCommitPoint: null } notify)
            {
                return true;
            }

            _cluster.Send(from, to, notify with { LastCommitPoint = stale });
            return false;
        };

        var before = _cluster.Osds[0].Store.Content;
        _cluster.Write("a", "newer");
        RestartAll(() => _cluster.Osds[0].Store.LoseWritesSince(before));

        Assert.Equal("newer", _cluster.Read("a"));
    }

    [Theory]
    [InlineData(0, 1)]
    [InlineData(1, 3)]
    public void Applied_writes_survive_if_m_disks_lose_them(int first, int second)
    {
        var before = _cluster.Osds.Select(static o => o.Store.Content).ToArray();
        _cluster.Write("a", "newer");
        _cluster.Write("b", Text);
        _cluster.RunFor(10_000);
        RestartAll(() =>
        {
            _cluster.Osds[first].Store.LoseWritesSince(before[first]);
            _cluster.Osds[second].Store.LoseWritesSince(before[second]);
        });

        Assert.Equal(("newer", Text), (_cluster.Read("a"), _cluster.Read("b")));
        Scrub(repair: false);
        Assert.Equal(("active+clean", 0), (Stats.State, Stats.ScrubErrors));
    }

    /// <summary>
    /// Found by simulator seed 20756 with erasure coding. The pool is 2+3, so that it stays active without two holders.
    /// </summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_pending_write_survives_the_start_of_a_backfill_while_recovery_may_need_it(bool restarts)
    {
        const int None = int.MaxValue;
        TestCluster cluster = new(5, 3, _cluster.Options with { MaxLogEntries = 4 }, [0, 1, 2, 3, 4], dataShards: 2);
        cluster.Run();
        cluster.Write("a", Text);
        cluster.Down([3, 4], [0, 1, 2, None, None]);
        cluster.RunFor(30_000);
        cluster.Write("a", "newer");

        // OSDs 1 and 2 fail before they learn that the write is committed, and return after it has left the log.
        cluster.MessageFilter = static (_, to, message) => to.Value is not (1 or 2) || message.CommittedThrough is null;
        cluster.Up(3, 0, 1, 2, 3, None);
        cluster.Up(4, 0, 1, 2, 3, 4);
        cluster.RunFor(10_000);
        cluster.Down([1, 2], [0, None, None, 3, 4]);
        cluster.RunFor(30_000);
        for (int i = 0; i < 20; i++)
        {
            cluster.Write("b", $"{i}");
        }

        cluster.MessageFilter = (_, _, message) => !restarts || message is not ShardRead;
        cluster.Up(1, 0, 1, None, 3, 4);
        cluster.Up(2, 0, 1, 2, 3, 4);
        cluster.RunFor(10_000);
        if (restarts)
        {
            cluster.Down([1, 2], [0, None, None, 3, 4]);
            cluster.MessageFilter = static (_, _, _) => true;
            cluster.Up(1, 0, 1, None, 3, 4);
            cluster.Up(2, 0, 1, 2, 3, 4);
        }

        cluster.RunFor(60_000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("newer", cluster.Read("a"));
        Assert.All(Enumerable.Range(0, 5), osd =>
            Assert.Empty(cluster.Osds[osd].Store.ListMeta(cluster.GetCopy(cluster.Pg, osd), "pending.", "pending/"))
        );
    }

    /// <summary>It could be decoded, but one more disk failure would then lose the object.</summary>
    [Fact]
    public void An_unacknowledged_write_on_fewer_than_min_size_shards_is_discarded()
    {
        _cluster.MessageFilter = static (_, to, message) => message is not RepOp || to.Value == 1;
        _cluster.Submit("a", new WriteFullOp("newer"u8.ToArray()));
        _cluster.Run();
        RestartAll(() => _cluster.MessageFilter = static (_, _, _) => true);

        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void Clones_are_trimmed_although_their_object_is_never_idle()
    {
        ulong snapshot = _cluster.CreateSnapshot();
        _cluster.Write("a", Text.ToUpperInvariant());
        int submitted = 0;
        bool HasClone() => _cluster.Primary.Store.TryStat(Copy(0), Id.AtSnapshot(snapshot), out _);
        _cluster.MessageFilter = (_, _, message) =>
        {
            if (message is RepOp && HasClone() && submitted++ < 100)
            {
                _cluster.Submit("a", new WriteOp(1, "x"u8.ToArray()));
            }

            return true;
        };
        _cluster.Submit("a", new WriteOp(1, "x"u8.ToArray()));

        _cluster.RemoveSnapshots(snapshot);

        Assert.False(HasClone());
        Assert.InRange(submitted, 1, 20);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(3, false)]
    [InlineData(3, true)]
    public void Deep_scrub_identifies_and_repairs_a_readable_shard_that_does_not_fit(int osd, bool isInClone)
    {
        _cluster.RunFor(5000);
        _cluster.Osds[osd].Store.Submit(Copy(osd), new StoreTransaction().Add(new WriteData(Id, 0, "?"u8.ToArray())));
        ulong snapshot = isInClone ? _cluster.CreateSnapshot() : ObjectId.Head;
        if (isInClone)
        {
            _cluster.Write("a", "shorter");
        }

        Scrub(repair: false);
        Assert.Equal([new(new OsdId(osd), 1)], Stats.ScrubErrorsByOsd);

        Scrub(repair: true);
        Scrub(repair: false);
        Assert.Equal(0, Stats.ScrubErrors);
        _cluster.Snapshot = snapshot;
        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Theory]
    [InlineData(20_000, 30_000)]
    [InlineData(30_000, 30_000)] // That stripe needs shard 1, which therefore must not be given up for its own bad block.
    public void Bad_blocks_in_different_stripes_of_many_shards_lose_nothing(ulong second, ulong third)
    {
        string text = string.Concat(Enumerable.Repeat(Text, 2000));
        _cluster.Write("a", text);
        _cluster.Osds[1].BadOffset = 0;
        _cluster.Osds[2].BadOffset = second;
        _cluster.Osds[3].BadOffset = third;

        for (int round = 0; round < 3; round++)
        {
            Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new ReadOp(4, 4)).Status);
            Assert.Equal(text, _cluster.Read("a"));
            _cluster.RunFor(5000);
        }

        Assert.Equal((0, null), (Stats.Unfound, _cluster.Osds[1].BadOffset));
    }

    [Fact]
    public void Zeroing_a_hole_writes_no_parity()
    {
        _cluster.Execute("a", new TruncateOp(1000));
        long written = 0;
        _cluster.MessageFilter = (_, _, message) => (written += (message as RepOp)?.Transaction.DataBytes ?? 0) >= 0;

        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new ZeroOp(501, 2)).Status);
        Assert.Equal(0, written);
    }

    [Fact]
    public void A_truncation_that_needs_new_parity_is_rejected_by_a_full_OSD()
    {
        _cluster.Primary.Handle(Copy(0), new StoreFullnessChanged(StoreFullness.Full));

        Assert.Equal(OpStatus.NoSpace, _cluster.Execute("a", new TruncateOp(5)).Status);
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new TruncateOp(8)).Status);
    }

    [Theory]
    [InlineData("")] // The original is logged before the resend arrives.
    [InlineData("????")] // It has to read first.
    public void A_resend_that_waits_is_not_executed_after_its_original_has_been_trimmed_from_the_log(string padding)
    {
        _cluster.Write("a", Text + padding);
        bool isStalled = false;
        _cluster.MessageFilter = (_, _, message) => !(isStalled |= message is RepOp) || message is not ShardReadReply;
        ulong original = _cluster.Submit("a", new AppendOp("!"u8.ToArray()));
        _cluster.Submit("a", new WriteOp(0, "t"u8.ToArray()));
        _cluster.Resend(original, "a", new AppendOp("!"u8.ToArray()));
        for (int i = 0; i < 20; i++)
        {
            _cluster.Write($"other{i}", "");
        }

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(5000);

        Assert.Equal($"t{Text[1..]}{padding}!", _cluster.Read("a"));
    }

    [Fact]
    public void An_object_that_cannot_be_rebuilt_holds_no_reservation_and_its_good_stripes_can_be_read()
    {
        _cluster.Write("a", string.Concat(Enumerable.Repeat(Text, 2000)));
        _cluster.Osds[1].BadOffset = _cluster.Osds[2].BadOffset = 30_000;
        _cluster.Down(3, 0, 1, 2, 4);
        _cluster.RunFor(30_000);

        Assert.Equal(1, Stats.Unfound);
        Assert.Empty(_cluster.Primary.Reserved);
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new ReadOp(0, 100)).Status);
    }

    private PgId Copy(int osd) => _cluster.GetCopy(_cluster.Pg, osd);

    private void RestartAll(Action whileDown)
    {
        int[] up = [0, 1, 2, 3];
        _cluster.Down(up, [.. up.Select(static _ => int.MaxValue)]);
        whileDown();
        foreach (int osd in up)
        {
            _cluster.Up(osd, [.. up.Select(o => o <= osd ? o : int.MaxValue)]);
        }

        _cluster.RunFor(30_000);
    }

    private void Scrub(bool repair)
    {
        _cluster.Primary.Handle(Copy(0), new ScrubCommand(Deep: true, repair));
        _cluster.RunFor(5000);
    }
}

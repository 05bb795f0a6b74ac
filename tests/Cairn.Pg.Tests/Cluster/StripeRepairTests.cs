using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>A 2+2 pool on OSDs 0 to 3, with an object whose shards have five blocks, and are sent in five chunks.</summary>
public sealed class StripeRepairTests
{
    private const int BlockBytes = 4096;
    private const int StripeBytes = 2 * BlockBytes;
    private const int GraceMs = 20_000;
    private const int None = int.MaxValue;

    private static readonly string Text = string.Concat(
        Enumerable.Range(10_000, 5 * StripeBytes / 5).Select(static number => $"{number}")
    );

    private readonly TestCluster _cluster = new(
        5,
        3,
        new PgOptions { RecoveryChunkBytes = 2 * BlockBytes, ReadErrorGraceMs = GraceMs },
        [0, 1, 2, 3],
        dataShards: 2
    );

    public StripeRepairTests()
    {
        _cluster.RunFor(1000);
        _cluster.Write("a", Text);
        _cluster.RunFor(5000);
    }

    private ObjectId Id => _cluster.GetObjectId("a");

    private PgStats Stats => _cluster.Primary.LastStats!;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_scrub_repairs_bad_blocks_on_all_shards(bool isInClone)
    {
        ObjectId state = isInClone ? CreateClone() : Id;
        DamageAllShards(state);

        Scrub(repair: true);

        Assert.Equal(("active+clean", 0), (Stats.State, Stats.ScrubErrors));
        Assert.Empty(ListDamagedOsds(state, 0, 1, 2, 3));
        _cluster.Snapshot = state.Snapshot;
        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void A_read_repairs_the_shards_that_it_finds_damaged_although_no_shard_is_intact()
    {
        DamageAllShards(Id);

        Assert.Equal(Text, _cluster.Read("a"));
        _cluster.RunFor(5000);

        Assert.Empty(ListDamagedOsds(Id, 0, 1));
    }

    [Fact]
    public void An_interrupted_repair_keeps_the_good_blocks_of_the_shard()
    {
        Damage(Id, block: 0, osds: [1]);
        Damage(Id, block: 4, osds: [2, 3]);
        _cluster.MessageFilter = static (_, _, message) => message is not Push { Next: null };
        Scrub(repair: true);

        _cluster.Down(1, 0, None, 2, 3);
        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.Up(1, 0, 1, 2, 3);
        _cluster.RunFor(10_000);

        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void A_shard_is_backfilled_although_all_others_have_bad_blocks()
    {
        ObjectId clone = CreateClone();
        Damage(clone, block: 0, osds: [0]);
        Damage(clone, block: 1, osds: [1]);
        Damage(clone, block: 2, osds: [2]);

        _cluster.Down(3, 0, 1, 2, 4);
        _cluster.RunFor(30_000);

        Assert.Equal("active+clean", Stats.State);
        Assert.Empty(ListDamagedOsds(clone, 4));
        _cluster.Snapshot = clone.Snapshot;
        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void A_stripe_is_not_given_up_while_an_OSD_that_may_have_it_is_down()
    {
        Damage(Id, block: 2, osds: [1, 2]);
        _cluster.Down(3, 0, 1, 2, 4);
        _cluster.RunFor(30_000);
        Assert.Equal(1, Stats.Unfound);

        _cluster.Up(3, 0, 1, 2, 4);
        _cluster.RunFor(30_000);

        Assert.Equal("active+clean", Stats.State);
        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void A_lost_stripe_of_a_snapshot_affects_neither_its_other_stripes_nor_the_head()
    {
        ObjectId clone = CreateClone();
        Damage(clone, block: 2, osds: [1, 2]);
        _cluster.Down(3, 0, 1, 2, 4);
        _cluster.RunFor(30_000);

        _cluster.AdvanceMap(change: static m =>
            m with
            {
                Osds = m.Osds.SetItem(3, m.Osds[3]! with { LostAt = m.Epoch }),
            }
        );
        _cluster.RunFor(30_000);

        Assert.Equal(
            ("active+clean+inconsistent", 3, 3),
            (Stats.State, Stats.ScrubErrors, Stats.UnrepairableScrubErrors)
        );
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new AppendOp("!"u8.ToArray())).Status);
        Assert.Equal(new string('x', Text.Length) + "!", _cluster.Read("a"));
        _cluster.Snapshot = clone.Snapshot;
        Assert.Equal([OpStatus.Ok, OpStatus.IoError, OpStatus.Ok], [ReadStripe(1), ReadStripe(2), ReadStripe(3)]);

        _cluster.RemoveSnapshots(clone.Snapshot);
        Scrub(repair: true);
        Assert.Equal("active+clean", Stats.State);
    }

    [Fact]
    public void A_repair_replaces_only_the_shards_that_can_read_a_lost_stripe_and_reports_it()
    {
        Damage(Id, block: 0, osds: [0, 1]);
        Damage(Id, block: 2, osds: [1, 2, 3]);

        Scrub(repair: true);
        Scrub(repair: false);

        Assert.Equal((3, 3), (Stats.ScrubErrors, Stats.UnrepairableScrubErrors));
        Assert.Equal([1, 2, 3], ListDamagedOsds(Id, 0, 1, 2, 3));
        Assert.Equal(OpStatus.Ok, ReadStripe(0));
        Assert.Equal(OpStatus.IoError, ReadStripe(2));

        _cluster.Execute("a", new WriteOp(2 * StripeBytes, new byte[StripeBytes]));
        Scrub(repair: true);
        Assert.Equal("active+clean", Stats.State);
    }

    [Fact]
    public void A_repair_during_temporary_read_errors_loses_nothing()
    {
        SetReadsFailing(true, 1, 2, 3);
        Scrub(repair: true);
        _cluster.RunFor(2 * GraceMs);
        SetReadsFailing(false, 1, 2, 3);

        Assert.Equal(Text, _cluster.Read("a"));
        Scrub(repair: false);
        Assert.Equal("active+clean", Stats.State);
    }

    [Theory]
    [InlineData(GraceMs / 2)]
    [InlineData(3 * GraceMs)]
    public void A_backfill_outlasts_temporary_read_errors_of_its_sources(int durationMs)
    {
        Damage(Id, block: 2, osds: [1, 2]);
        SetReadsFailing(true, 3);
        _cluster.AdvanceMap([0, 1, 2, 4]);
        _cluster.RunFor(durationMs);
        SetReadsFailing(false, 3);
        _cluster.RunFor(30_000);

        Assert.Empty(ListDamagedOsds(Id, 4));
        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void Shards_with_a_lost_stripe_move_only_after_an_administrator_has_given_it_up_once()
    {
        Damage(Id, block: 2, osds: [1, 2, 3]);
        _cluster.AdvanceMap([0, 2, 3, 4]);
        _cluster.RunFor((2 * GraceMs) + 500);
        Assert.Equal(1, Stats.Unfound);

        _cluster.Primary.Handle(Copy(0), new MarkUnfoundLost(Delete: true));
        _cluster.RunFor(GraceMs / 2);

        Assert.Equal("active+clean+inconsistent", Stats.State);
        Assert.Equal([OpStatus.Ok, OpStatus.IoError], [ReadStripe(1), ReadStripe(2)]);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(3)]
    public void Bad_blocks_on_two_shards_are_repaired_although_a_third_is_absent(int absent)
    {
        Damage(Id, block: 0, osds: [1]);
        Damage(Id, block: 3, osds: [2]);
        Tamper(absent, new RemoveObject(Id));

        AssertRepairable();
    }

    [Fact]
    public void A_shard_with_a_wrong_xattr_provides_its_blocks_for_the_repair_of_others()
    {
        Damage(Id, block: 2, osds: [1, 2]);
        Tamper(3, new SetXattr(Id, "x", "junk"u8.ToArray()));

        AssertRepairable();
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_repair_ends_when_its_OSD_becomes_full(int osd)
    {
        Damage(Id, block: 4, osds: [osd]);
        _cluster.Osds[osd].OnRead = _ =>
        {
            if (_cluster.Osds[osd].Store.TryStat(Copy(osd), Id.TempId, out ObjectStat _))
            {
                StoreFullnessChanged full = new(StoreFullness.Full);
                _cluster.Defer(() => _cluster.Osds[osd].Handle(Copy(osd), full));
            }
        };

        Scrub(repair: true);

        Assert.Equal([osd], ListDamagedOsds(Id, osd));
        AssertRepairWasAbandoned(osd);
    }

    [Fact]
    public void A_repair_whose_chunks_are_dropped_ends_and_is_reported()
    {
        Damage(Id, block: 4, osds: [1]);
        _cluster.MessageFilter = static (_, _, message) => message is not Push { Next: null };

        Assert.Equal(Text, _cluster.Read("a"));
        _cluster.RunFor(60_000);

        AssertRepairWasAbandoned(1);
    }

    [Fact]
    public void An_unfound_object_that_lacks_only_a_block_loses_only_that_when_it_is_marked_lost()
    {
        Damage(Id, block: 2, osds: [1, 2]);
        _cluster.Down(3, 0, 1, 2, 4);
        _cluster.RunFor(30_000);

        Assert.Equal(1, Stats.Unfound);
        _cluster.Primary.Handle(Copy(0), new MarkUnfoundLost(Delete: true));
        _cluster.RunFor(5000);

        Assert.Equal(0, Stats.Unfound);
        Assert.Equal([OpStatus.Ok, OpStatus.IoError], [ReadStripe(1), ReadStripe(2)]);
    }

    [Fact]
    public void A_lost_stripe_is_not_held_against_the_next_version()
    {
        Damage(Id, block: 2, osds: [1, 2, 3]);
        Scrub(repair: true);
        _cluster.Write("a", Text);
        _cluster.RunFor(5000);
        DamageAllShards(Id);

        AssertRepairable();
    }

    [Fact]
    public void A_lost_stripe_that_a_read_finds_behind_a_running_scrub_stays_reported()
    {
        // The other shards have already been scrubbed when the stripe goes bad.
        _cluster.MessageFilter = static (_, to, message) => message is not ScrubRequest || to.Value != 3;
        Scrub(repair: false);
        Damage(Id, block: 2, osds: [0, 1, 2]);
        Assert.Equal(OpStatus.IoError, ReadStripe(2));

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(10_000);

        Assert.Equal((3, 3), (Stats.ScrubErrors, Stats.UnrepairableScrubErrors));
    }

    [Fact]
    public void A_wrong_clone_stays_wrong_if_a_second_pass_cannot_read_it()
    {
        Tamper(1, new WriteData(Id, 0, "junk"u8.ToArray()));
        ObjectId clone = CreateClone();
        _cluster.MessageFilter = static (_, _, message) => message is not ScrubRequest { ClonesOnly: false };
        Scrub(repair: false);

        // A later object that gets a clone causes another pass over the clones of both.
        IEnumerable<string> names = Enumerable.Range(0, 1000).Select(static number => $"b{number}");
        string later = names.First(name => _cluster.GetObjectId(name).CompareTo(Id) > 0);
        _cluster.Write(later, "old");
        _cluster.CreateSnapshot();
        _cluster.Write(later, "new");
        Damage(clone, block: 4, osds: [1]);
        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(10_000);

        InconsistentObject found = Assert.Single(_cluster.Primary[Copy(0)].Inconsistencies);
        Assert.Equal(ScrubErrors.ReadError | ScrubErrors.DataMismatch, Assert.Single(found.ErrorsByOsd.Values));
    }

    private void AssertRepairable()
    {
        Scrub(repair: false);
        Assert.NotEqual(0, Stats.ScrubErrors);
        Assert.Equal(0, Stats.UnrepairableScrubErrors);

        Scrub(repair: true);
        Scrub(repair: false);
        Assert.Equal("active+clean", Stats.State);
        Assert.Equal(Text, _cluster.Read("a"));
    }

    private void AssertRepairWasAbandoned(int osd)
    {
        Assert.Equal("active+clean+inconsistent", Stats.State);
        Assert.False(_cluster.Osds[osd].Store.TryStat(Copy(osd), Id.TempId, out _));
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new RemoveOp()).Status);
    }

    private void SetReadsFailing(bool fails, params int[] osds)
    {
        foreach (int osd in osds)
        {
            _cluster.Osds[osd].FailsReads = fails;
        }
    }

    private void Tamper(int osd, StoreOp change) =>
        _cluster.Osds[osd].Store.Submit(Copy(osd), new StoreTransaction().Add(change));

    private static ByteRange GetBlock(int block) => new((ulong)block * BlockBytes, (ulong)(block + 1) * BlockBytes);

    private PgId Copy(int osd) => _cluster.GetCopy(_cluster.Pg, osd);

    private OpStatus ReadStripe(int stripe) =>
        _cluster.Execute("a", new ReadOp((ulong)stripe * StripeBytes, StripeBytes)).Status;

    private ObjectId CreateClone()
    {
        ulong snapshot = _cluster.CreateSnapshot();
        _cluster.Write("a", new string('x', Text.Length));
        _cluster.RunFor(5000);
        return Id.AtSnapshot(snapshot);
    }

    private void DamageAllShards(ObjectId state)
    {
        Damage(state, block: 0, osds: [0, 2]);
        Damage(state, block: 3, osds: [1, 3]);
    }

    private void Damage(ObjectId state, int block, int[] osds)
    {
        foreach (int osd in osds)
        {
            _cluster.Osds[osd].Store.AddBadRange(Copy(osd), state, GetBlock(block));
        }
    }

    private int[] ListDamagedOsds(ObjectId state, params int[] osds) =>
        [.. osds.Where(osd => _cluster.Osds[osd].Store.Content[Copy(osd)].Objects[state].BadRanges.Count > 0)];

    private void Scrub(bool repair)
    {
        _cluster.Primary.Handle(Copy(0), new ScrubCommand(Deep: true, repair));
        _cluster.RunFor(5000);
    }
}

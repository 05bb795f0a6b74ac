using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>A 2+2 pool on OSDs 0 to 3, with an object whose shards have five blocks, and are sent in five chunks.</summary>
public sealed class StripeRepairTests
{
    private const int BlockBytes = 4096;
    private const int StripeBytes = 2 * BlockBytes;
    private const int None = int.MaxValue;

    private static readonly string Text = string.Concat(
        Enumerable.Range(10_000, 5 * StripeBytes / 5).Select(static number => $"{number}")
    );

    private readonly TestCluster _cluster = new(
        5,
        3,
        new PgOptions { RecoveryChunkBytes = 2 * BlockBytes },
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
    public void A_repair_restores_the_other_stripes_of_an_object_and_reports_the_lost_one()
    {
        Damage(Id, block: 0, osds: [1]);
        Damage(Id, block: 2, osds: [1, 2, 3]);

        Scrub(repair: true);
        Scrub(repair: false);

        Assert.Equal((3, 3), (Stats.ScrubErrors, Stats.UnrepairableScrubErrors));
        Assert.Equal([GetBlock(2)], _cluster.Osds[1].Store.Content[Copy(1)].Objects[Id].BadRanges);
        Assert.Equal(OpStatus.IoError, ReadStripe(2));

        _cluster.Execute("a", new WriteOp(2 * StripeBytes, new byte[StripeBytes]));
        Scrub(repair: true);
        Assert.Equal("active+clean", Stats.State);
    }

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

using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Tests.Peering;

public sealed class PriorSetTests
{
    private static readonly Interval Now = new(
        new Epoch(20),
        [new OsdId(0)],
        new OsdId(0),
        [new OsdId(0)],
        new OsdId(0)
    );

    [Fact]
    public void One_survivor_of_an_interval_is_enough()
    {
        PriorSet prior = PriorSet.Build(CreateMapWithDown(2), Now, CreatePastIntervals(rw: true, 1, 2), Epoch.None);
        Assert.False(prior.IsBlocked);
        Assert.Equal([new OsdId(0), new OsdId(1)], prior.Probe);
    }

    [Theory]
    [InlineData(new[] { 1, 2 }, new[] { 0 }, true)]
    [InlineData(new[] { 1, 2 }, new int[0], false)]
    [InlineData(new[] { 2 }, new[] { 0, 1 }, false)]
    public void Survivors_with_missing_objects_are_enough_if_one_of_them_must_have_each_object(
        int[] down,
        int[] withMissing,
        bool isBlocked
    )
    {
        HashSet<PeerId> missingSet = [.. withMissing.Select(static o => new OsdId(o))];
        PriorSet prior = PriorSet.Build(
            CreateMapWithDown(down),
            Now,
            CreatePastIntervals(rw: true, 0, 1, 2),
            Epoch.None,
            missingSet
        );
        Assert.Equal(isBlocked ? [.. down.Select(static o => new OsdId(o))] : [], prior.BlockedBy);
    }

    [Fact]
    public void An_interval_without_a_survivor_blocks_peering()
    {
        PriorSet prior = PriorSet.Build(CreateMapWithDown(1, 2), Now, CreatePastIntervals(rw: true, 1, 2), Epoch.None);
        Assert.Equal([new OsdId(1), new OsdId(2)], prior.BlockedBy);
    }

    [Fact]
    public void An_interval_that_cannot_have_accepted_writes_is_ignored()
    {
        Assert.False(
            PriorSet.Build(CreateMapWithDown(1, 2), Now, CreatePastIntervals(rw: false, 1, 2), Epoch.None).IsBlocked
        );
    }

    [Fact]
    public void An_interval_before_the_last_activation_is_ignored()
    {
        Assert.False(
            PriorSet.Build(CreateMapWithDown(1, 2), Now, CreatePastIntervals(rw: true, 1, 2), new Epoch(16)).IsBlocked
        );
    }

    [Fact]
    public void An_OSD_marked_lost_does_not_block_peering()
    {
        OsdMap map = CreateMapWithDown(1, 2);
        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { LostAt = new Epoch(19) }) };
        Assert.False(PriorSet.Build(map, Now, CreatePastIntervals(rw: true, 1, 2), Epoch.None).IsBlocked);
    }

    [Fact]
    public void An_OSD_with_a_new_disk_does_not_count_for_earlier_intervals()
    {
        OsdMap map = CreateMapWithDown(2);
        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { CreatedIn = new Epoch(18) }) };
        PriorSet prior = PriorSet.Build(map, Now, CreatePastIntervals(rw: true, 1, 2), Epoch.None);
        Assert.Equal([new OsdId(2)], prior.BlockedBy);
    }

    [Fact]
    public void A_destroyed_OSD_is_neither_waited_for_nor_probed()
    {
        OsdMap map = CreateMapWithDown(1, 2);
        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { Destroyed = true }) };
        Assert.Equal(
            [new OsdId(2)],
            PriorSet.Build(map, Now, CreatePastIntervals(rw: true, 1, 2), Epoch.None).BlockedBy
        );
    }

    [Fact]
    public void For_an_unknown_interval_every_OSD_that_existed_must_reply_or_be_marked_lost()
    {
        var past = new PastIntervals([PastInterval.CreateUnknown(new Epoch(10), new Epoch(15))]);
        OsdMap map = CreateMapWithDown(1, 2);
        map = map with { Osds = [.. map.Osds.Select(static o => o! with { UpFrom = new Epoch(12) })] };
        Assert.Equal([new OsdId(1), new OsdId(2)], PriorSet.Build(map, Now, past, Epoch.None).BlockedBy);

        // It was up again after that.
        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { LostAt = new Epoch(11) }) };
        Assert.Equal([new OsdId(1), new OsdId(2)], PriorSet.Build(map, Now, past, Epoch.None).BlockedBy);

        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { LostAt = new Epoch(19) }) };
        map = map with { Osds = map.Osds.SetItem(2, map.Osds[2]! with { CreatedIn = new Epoch(18) }) };
        Assert.False(PriorSet.Build(map, Now, past, Epoch.None).IsBlocked);
    }

    private static PastIntervals CreatePastIntervals(bool rw, params int[] acting)
    {
        ImmutableArray<OsdId> set = [.. acting.Select(static o => new OsdId(o))];
        return new PastIntervals([new PastInterval(new Epoch(10), new Epoch(15), set, set, set[0], rw)]);
    }

    private static OsdMap CreateMapWithDown(params int[] down) =>
        new()
        {
            Fsid = Guid.Empty,
            Crush = new CrushMap(),
            Epoch = new Epoch(20),
            Osds = [.. Enumerable.Range(0, 3).Select(i => new OsdState { Uuid = Guid.Empty, Up = !down.Contains(i) })],
        };
}

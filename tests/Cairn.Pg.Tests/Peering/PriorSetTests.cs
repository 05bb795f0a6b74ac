using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Tests.Peering;

public sealed class PriorSetTests
{
    private static readonly Interval Now = new(new Epoch(20), [new(0)], new(0), [new(0)], new(0));

    [Fact]
    public void One_survivor_of_an_interval_is_enough()
    {
        PriorSet prior = PriorSet.Build(MapWithDown(2), Now, Past(rw: true, 1, 2), Epoch.None);
        Assert.False(prior.IsBlocked);
        Assert.Equal([new OsdId(0), new OsdId(1)], prior.Probe);
    }

    [Theory]
    [InlineData(new[] { 1, 2 }, new[] { 0 }, true)]
    [InlineData(new[] { 1, 2 }, new int[0], false)]
    [InlineData(new[] { 2 }, new[] { 0, 1 }, false)]
    public void Survivors_that_lack_objects_are_enough_if_one_of_them_must_have_each(int[] down, int[] lacking, bool isBlocked)
    {
        HashSet<OsdId> lack = [.. lacking.Select(static o => new OsdId(o))];
        PriorSet prior = PriorSet.Build(MapWithDown(down), Now, Past(rw: true, 0, 1, 2), Epoch.None, lack);
        Assert.Equal(isBlocked ? [.. down.Select(static o => new OsdId(o))] : [], prior.BlockedBy);
    }

    [Fact]
    public void An_interval_without_a_survivor_blocks()
    {
        PriorSet prior = PriorSet.Build(MapWithDown(1, 2), Now, Past(rw: true, 1, 2), Epoch.None);
        Assert.Equal([new OsdId(1), new OsdId(2)], prior.BlockedBy);
    }

    [Fact]
    public void An_interval_that_can_not_have_taken_writes_does_not_matter()
    {
        Assert.False(PriorSet.Build(MapWithDown(1, 2), Now, Past(rw: false, 1, 2), Epoch.None).IsBlocked);
    }

    [Fact]
    public void An_interval_before_the_last_activation_does_not_matter()
    {
        Assert.False(PriorSet.Build(MapWithDown(1, 2), Now, Past(rw: true, 1, 2), new Epoch(16)).IsBlocked);
    }

    [Fact]
    public void An_osd_declared_lost_is_not_waited_for()
    {
        OsdMap map = MapWithDown(1, 2);
        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { LostAt = new Epoch(19) }) };
        Assert.False(PriorSet.Build(map, Now, Past(rw: true, 1, 2), Epoch.None).IsBlocked);
    }

    [Fact]
    public void An_osd_with_a_new_disk_can_not_tell_of_an_interval_before_it()
    {
        OsdMap map = MapWithDown(2);
        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { CreatedIn = new Epoch(18) }) };
        PriorSet prior = PriorSet.Build(map, Now, Past(rw: true, 1, 2), Epoch.None);
        Assert.Equal([new OsdId(2)], prior.BlockedBy);
    }

    [Fact]
    public void A_destroyed_osd_is_neither_waited_for_nor_heard()
    {
        OsdMap map = MapWithDown(1, 2);
        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { Destroyed = true }) };
        Assert.Equal([new OsdId(2)], PriorSet.Build(map, Now, Past(rw: true, 1, 2), Epoch.None).BlockedBy);
    }

    [Fact]
    public void Of_an_unknown_past_everyone_who_was_there_must_be_heard_or_lost()
    {
        var past = new PastIntervals([PastInterval.Unknown(new Epoch(10), new Epoch(15))]);
        OsdMap map = MapWithDown(1, 2);
        map = map with { Osds = [.. map.Osds.Select(static o => o! with { UpFrom = new Epoch(12) })] };
        Assert.Equal([new OsdId(1), new OsdId(2)], PriorSet.Build(map, Now, past, Epoch.None).BlockedBy);

        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { LostAt = new Epoch(11) }) }; // It was up again after that.
        Assert.Equal([new OsdId(1), new OsdId(2)], PriorSet.Build(map, Now, past, Epoch.None).BlockedBy);

        map = map with { Osds = map.Osds.SetItem(1, map.Osds[1]! with { LostAt = new Epoch(19) }) };
        map = map with { Osds = map.Osds.SetItem(2, map.Osds[2]! with { CreatedIn = new Epoch(18) }) };
        Assert.False(PriorSet.Build(map, Now, past, Epoch.None).IsBlocked);
    }

    private static PastIntervals Past(bool rw, params int[] acting)
    {
        ImmutableArray<OsdId> set = [.. acting.Select(static o => new OsdId(o))];
        return new PastIntervals([new PastInterval(new Epoch(10), new Epoch(15), set, set, set[0], rw)]);
    }

    private static OsdMap MapWithDown(params int[] down) => new()
    {
        Fsid = Guid.Empty,
        Crush = new CrushMap(),
        Epoch = new Epoch(20),
        Osds = [.. Enumerable.Range(0, 3).Select(i => new OsdState { Uuid = Guid.Empty, Up = !down.Contains(i) })],
    };
}

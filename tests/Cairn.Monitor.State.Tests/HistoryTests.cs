using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Tests;

/// <summary>The monitors know every map they made by its digest, long after they forgot the map.</summary>
public sealed class HistoryTests
{
    [Fact]
    public void Each_map_names_the_one_before_and_a_snapshot_keeps_all_digests()
    {
        World world = World.WithOsds(3);
        List<OsdMap> maps = [world.Map];
        for (int i = 0; i < 5; i++)
        {
            world.CreatePool($"p{i}", pgNum: 8);
            Assert.Equal(maps[^1].Digest, world.Map.Parent);
            maps.Add(world.Map);
        }

        MonitorState restored = SnapshotCodec.Decode(SnapshotCodec.Encode(world.State));
        Assert.Equal(world.Map.Digest, restored.Map!.Digest);
        Assert.All(maps, m => Assert.Equal(m.Digest, restored.Digests.Find(m.Epoch)));
        Assert.Equal(0UL, restored.Digests.Find(world.Map.Epoch.Next));
    }

    [Fact]
    public void A_removed_pool_is_stated_for_ever()
    {
        World world = World.WithOsds(3);
        world.CreatePool("a", pgNum: 8);
        long id = world.Map.FindPool("a")!.Id;
        Assert.False(world.Map.HasRemoved(id));
        world.Command(new Command { PoolRemove = new PoolRemove { Name = "a", ConfirmName = "a" } });
        world.CreatePool("b", pgNum: 8);
        Assert.True(world.Map.HasRemoved(id));
        Assert.False(world.Map.HasRemoved(id + 1));
        Assert.False(world.Map.HasRemoved(id + 2));
    }

    [Fact]
    public void Of_what_is_long_past_milestones_stay()
    {
        OsdMap map = new() { Fsid = Guid.Empty, Epoch = new Epoch(1), Crush = Crush.CrushMap.CreateDefault() };
        PastDigests digests = PastDigests.None.With(map);
        ulong milestone = 0, other = 0;
        for (int i = 0; i < 258 * (int)OsdMap.MilestoneEvery; i++)
        {
            map = map.Succeeding(map);
            digests = digests.With(map);
            milestone = map.Epoch.Value == OsdMap.MilestoneEvery ? map.Digest : milestone;
            other = map.Epoch.Value == 3 * OsdMap.MilestoneEvery + 5 ? map.Digest : other;
        }

        Assert.Equal(new MapPoint(new Epoch(OsdMap.MilestoneEvery), milestone), digests.Near(new Epoch(OsdMap.MilestoneEvery + 7)));
        Assert.Equal(new MapPoint(new Epoch(3 * OsdMap.MilestoneEvery + 5), other), digests.Near(new Epoch(3 * OsdMap.MilestoneEvery + 5)));
        Assert.Equal(map.Point, digests.Near(map.Epoch));
        Assert.Null(digests.Near(new Epoch(5)));
    }
}

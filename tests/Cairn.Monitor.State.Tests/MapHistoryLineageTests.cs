using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests that the monitors retain the digest of every map long after the map itself is trimmed.</summary>
public sealed class MapHistoryLineageTests
{
    [Fact]
    public void Each_map_records_its_parent_and_a_snapshot_preserves_all_digests()
    {
        World world = World.WithOsds(3);
        List<OsdMap> maps = [world.Map];
        for (int i = 0; i < 5; i++)
        {
            world.CreatePool($"p{i}", pgNum: 8);
            Assert.Equal(maps[^1].Digest, world.Map.Parent);
            maps.Add(world.Map);
        }

        MonitorState restored = MonitorStateCodec.Decode(MonitorStateCodec.Encode(world.State));
        Assert.Equal(world.Map.Digest, restored.Map!.Digest);
        Assert.All(maps, m => Assert.Equal(m.Digest, restored.Digests.Find(m.Epoch)));
        Assert.Equal(0UL, restored.Digests.Find(world.Map.Epoch.Next));
    }

    [Fact]
    public void A_removed_pool_stays_listed_as_removed()
    {
        World world = World.WithOsds(3);
        world.CreatePool("a", pgNum: 8);
        long id = world.Map.FindPool("a")!.Id;
        Assert.False(world.Map.IsPoolRemoved(id));
        world.Command(
            new Command
            {
                PoolRemove = new PoolRemove { Name = "a", ConfirmName = "a" },
            }
        );
        world.CreatePool("b", pgNum: 8);
        Assert.True(world.Map.IsPoolRemoved(id));
        Assert.False(world.Map.IsPoolRemoved(id + 1));
        Assert.False(world.Map.IsPoolRemoved(id + 2));
    }

    [Fact]
    [Soak]
    public void Only_milestone_digests_are_retained_for_old_epochs()
    {
        OsdMap map = new()
        {
            Fsid = Guid.Empty,
            Epoch = new Epoch(1),
            Crush = Crush.CrushMap.CreateDefault(),
        };
        MapDigestHistory digests = MapDigestHistory.None.WithMap(map);
        ulong milestone = 0,
            other = 0;
        for (int i = 0; i < 258 * (int)OsdMap.MilestoneInterval; i++)
        {
            map = map.AsSuccessorOf(map);
            digests = digests.WithMap(map);
            milestone = map.Epoch.Value == OsdMap.MilestoneInterval ? map.Digest : milestone;
            other = map.Epoch.Value == 3 * OsdMap.MilestoneInterval + 5 ? map.Digest : other;
        }

        Assert.Equal(
            new MapVersion(new Epoch(OsdMap.MilestoneInterval), milestone),
            digests.FindNearest(new Epoch(OsdMap.MilestoneInterval + 7))
        );
        Assert.Equal(
            new MapVersion(new Epoch(3 * OsdMap.MilestoneInterval + 5), other),
            digests.FindNearest(new Epoch(3 * OsdMap.MilestoneInterval + 5))
        );
        Assert.Equal(map.Version, digests.FindNearest(map.Epoch));
        Assert.Null(digests.FindNearest(new Epoch(5)));
    }
}

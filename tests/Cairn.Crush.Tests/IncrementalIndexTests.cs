using Cairn.Crush.Editing;

namespace Cairn.Crush.Tests;

/// <summary>
/// An edit reuses the index of the previous edit. A monitor that has just loaded the map from disk has no such index,
/// and must produce the same map.
/// </summary>
public sealed class IncrementalIndexTests
{
    private static readonly string[] Classes = ["hdd", "ssd", "nvme"];

    [Fact]
    public void Edits_produce_the_same_map_with_and_without_the_incremental_index() =>
        AssertEditsProduceSameMap(seeds: 4);

    [Fact]
    [Soak]
    public void Many_edits_produce_the_same_map_with_and_without_the_incremental_index() =>
        AssertEditsProduceSameMap(seeds: 15);

    private static void AssertEditsProduceSameMap(int seeds)
    {
        for (int seed = 0; seed < seeds; seed++)
        {
            Random random = new(seed);
            CrushMap map = CrushMap.CreateDefault();
            for (int step = 0; step < 100; step++)
            {
                Action<CrushEditor> edit = CreateRandomEdit(random) + CreateRandomEdit(random);
                CrushMap? carried = TryEdit(map, edit);
                Assert.True(Equals(TryEdit(map with { }, edit), carried), $"seed {seed}, step {step}");
                map = carried ?? map;
                CrushTree fresh = (map with { }).Tree;
                Assert.All(Enumerable.Range(0, 40), osd =>
                    Assert.Equal(fresh.FindItem($"osd.{osd}"), map.Tree.FindItem($"osd.{osd}"))
                );
                foreach (int item in map.Devices.Keys.Concat(map.Buckets.Keys))
                {
                    Assert.Equal(fresh.FindItem(fresh.GetName(item)), map.Tree.FindItem(fresh.GetName(item)));
                    Assert.Equal(fresh.GetLocation(item).AsEnumerable(), map.Tree.GetLocation(item));
                }
            }
        }
    }

    [Fact]
    public void Adding_an_OSD_costs_about_the_same_in_a_map_of_any_size()
    {
        CrushMap map = CrushMap.CreateDefault();
        List<long> costs = [];
        for (int osd = 0; osd < 3000; osd++)
        {
            long before = GC.GetAllocatedBytesForCurrentThread();
            CrushEditor editor = new(map);
            editor.CreateOrMoveDevice(osd, 0x10000, CreateLocation(osd / 20, osd / 400));
            editor.Classes.Set(osd, Classes[osd % 2]);
            map = editor.ToMap();
            costs.Add(GC.GetAllocatedBytesForCurrentThread() - before);
        }

        Assert.InRange(costs[2600..].Average(), 0, 2 * costs[..400].Average());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Moving_or_removing_an_OSD_costs_about_the_same_in_a_map_of_any_size(bool removes)
    {
        Assert.InRange(MeasureAllocations(osds: 3000), 0, 3 * MeasureAllocations(osds: 300));

        long MeasureAllocations(int osds)
        {
            CrushEditor editor = new(CrushMap.CreateDefault());
            for (int osd = 0; osd < osds; osd++)
            {
                editor.CreateOrMoveDevice(osd, 0x10000, CreateLocation(osd / 20, osd / 400));
                editor.Classes.Set(osd, Classes[osd % 2]);
            }

            long before = GC.GetAllocatedBytesForCurrentThread();
            for (int osd = 0; osd < 200; osd++)
            {
                editor = new CrushEditor(editor.ToMap());
                if (removes)
                {
                    editor.Remove($"osd.{osd}");
                }
                else
                {
                    editor.CreateOrMoveDevice(osd, 0x10000, CreateLocation((osd / 20) + 1, rack: 0));
                }
            }

            return GC.GetAllocatedBytesForCurrentThread() - before;
        }
    }

    private static CrushLocation[] CreateLocation(int host, int rack, string root = "default") =>
        [new("host", $"host{host}"), new("rack", $"rack{rack}"), new("root", root)];

    private static CrushMap? TryEdit(CrushMap map, Action<CrushEditor> edit)
    {
        try
        {
            CrushEditor editor = new(map);
            edit(editor);
            return editor.ToMap();
        }
        catch (CrushException)
        {
            return null;
        }
    }

    private static Action<CrushEditor> CreateRandomEdit(Random random)
    {
        int osd = random.Next(40);
        int host = random.Next(12);
        uint weight = (uint)random.Next(1, 0x30000);
        CrushLocation[] location = CreateLocation(host, random.Next(4), random.Next(5) == 0 ? "other" : "default");
        string deviceClass = Classes[random.Next(8) == 0 ? random.Next(3) : osd % 2];
        return random.Next(20) switch
        {
            0 => e => e.Remove($"osd.{osd}"),
            1 => e => e.Remove($"host{host}"),
            2 => e => e.Move($"host{host}", location[1..]),
            3 => e => e.Link($"host{host}", location[1..]),
            4 => e => e.Classes.Remove(osd),
            5 => e => e.Rename($"host{host}", $"host{osd}"),
            6 => e => e.AddBucket($"host{osd}", "host"),
            7 => e => e.ReweightSubtree($"host{host}~hdd", weight),
            8 or 9 => e => e.Reweight($"osd.{osd}", weight),
            10 or 11 => e => e.SetDevice(osd, weight, location),
            _ => (Action<CrushEditor>)(e => e.CreateOrMoveDevice(osd, weight, location))
                + (e => e.Classes.Set(osd, deviceClass)),
        };
    }
}

using Cairn.Crush.Editing;

namespace Cairn.Crush.Tests;

/// <summary>
/// An edit takes over what the edit before it knew of the hierarchy. A monitor that has just read the map from its disk knows nothing of
/// that, and must come to the same map.
/// </summary>
public sealed class CarriedIndexTests
{
    private static readonly string[] s_classes = ["hdd", "ssd", "nvme"];

    [Fact]
    public void Edits_give_the_same_map_with_and_without_what_earlier_edits_knew()
    {
        for (int seed = 0; seed < 15; seed++)
        {
            Random random = new(seed);
            CrushMap map = CrushMap.CreateDefault();
            for (int step = 0; step < 100; step++)
            {
                Action<CrushEditor> edit = AnyEdit(random) + AnyEdit(random);
                CrushMap? carried = TryEdit(map, edit);
                Assert.True(Equals(TryEdit(map with { }, edit), carried), $"seed {seed}, step {step}");
                map = carried ?? map;
                CrushTree fresh = (map with { }).Tree;
                Assert.All(Enumerable.Range(0, 40), osd => Assert.Equal(fresh.FindItem($"osd.{osd}"), map.Tree.FindItem($"osd.{osd}")));
                foreach (int item in map.Devices.Keys.Concat(map.Buckets.Keys))
                {
                    Assert.Equal(fresh.FindItem(fresh.NameOf(item)), map.Tree.FindItem(fresh.NameOf(item)));
                    Assert.Equal(fresh.LocationOf(item).AsEnumerable(), map.Tree.LocationOf(item));
                }
            }
        }
    }

    [Fact]
    public void A_new_OSD_costs_about_the_same_in_a_map_of_any_size()
    {
        CrushMap map = CrushMap.CreateDefault();
        List<long> costs = [];
        for (int osd = 0; osd < 3000; osd++)
        {
            long before = GC.GetAllocatedBytesForCurrentThread();
            CrushEditor editor = new(map);
            editor.CreateOrMoveDevice(osd, 0x10000, Place(osd / 20, osd / 400));
            editor.Classes.Set(osd, s_classes[osd % 2]);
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
        Assert.InRange(CostOf(osds: 3000), 0, 3 * CostOf(osds: 300));

        long CostOf(int osds)
        {
            CrushEditor editor = new(CrushMap.CreateDefault());
            for (int osd = 0; osd < osds; osd++)
            {
                editor.CreateOrMoveDevice(osd, 0x10000, Place(osd / 20, osd / 400));
                editor.Classes.Set(osd, s_classes[osd % 2]);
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
                    editor.CreateOrMoveDevice(osd, 0x10000, Place((osd / 20) + 1, rack: 0));
                }
            }

            return GC.GetAllocatedBytesForCurrentThread() - before;
        }
    }

    private static CrushLocation[] Place(int host, int rack, string root = "default") =>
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

    private static Action<CrushEditor> AnyEdit(Random random)
    {
        (int osd, int host, uint weight) = (random.Next(40), random.Next(12), (uint)random.Next(1, 0x30000));
        CrushLocation[] place = Place(host, random.Next(4), random.Next(5) == 0 ? "other" : "default");
        string deviceClass = s_classes[random.Next(8) == 0 ? random.Next(3) : osd % 2];
        return random.Next(20) switch
        {
            0 => e => e.Remove($"osd.{osd}"),
            1 => e => e.Remove($"host{host}"),
            2 => e => e.Move($"host{host}", place[1..]),
            3 => e => e.Link($"host{host}", place[1..]),
            4 => e => e.Classes.Remove(osd),
            5 => e => e.Rename($"host{host}", $"host{osd}"),
            6 => e => e.AddBucket($"host{osd}", "host"),
            7 => e => e.ReweightSubtree($"host{host}~hdd", weight),
            8 or 9 => e => e.Reweight($"osd.{osd}", weight),
            10 or 11 => e => e.SetDevice(osd, weight, place),
            _ => (Action<CrushEditor>)(e => e.CreateOrMoveDevice(osd, weight, place)) + (e => e.Classes.Set(osd, deviceClass)),
        };
    }
}

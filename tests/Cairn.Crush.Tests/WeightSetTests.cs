using Cairn.Crush.Editing;
using Cairn.Crush.Text;

namespace Cairn.Crush.Tests;

public sealed class WeightSetTests
{
    private readonly CrushEditor _editor = new(CrushMap.CreateDefault());

    public WeightSetTests()
    {
        for (int osd = 0; osd < 6; osd++)
        {
            _editor.SetDevice(osd, 0x10000, CrushLocation.ParseAll($"root=default host=h{osd / 2}"));
            _editor.Classes.Set(osd, osd % 2 == 0 ? "ssd" : "hdd");
        }
    }

    [Fact]
    public void A_new_set_starts_with_the_weights_of_the_hierarchy_so_nothing_moves()
    {
        CrushMap before = _editor.ToMap();

        Assert.True(_editor.WeightSets.Create(ChooseArgs.DefaultSet, positions: 1));

        Assert.Equal(Map(before), Map(_editor.ToMap()));
        Assert.False(_editor.WeightSets.Create(ChooseArgs.DefaultSet, positions: 1));
    }

    [Fact]
    public void A_weight_in_a_set_propagates_within_the_set_and_its_shadow_trees_but_not_the_hierarchy()
    {
        _editor.WeightSets.Create(7, positions: 2);

        _editor.WeightSets.Reweight(7, "osd.2", [0x8000, 0]);

        CrushMap map = _editor.ToMap();
        Assert.Equal([0x8000u, 0x10000u], GetWeights(map, "h1", position: 0));
        Assert.Equal([0u, 0x10000u], GetWeights(map, "h1", position: 1));
        Assert.Equal([0x20000u, 0x18000u, 0x20000u], GetWeights(map, "default", position: 0));
        Assert.Equal([0x20000u, 0x10000u, 0x20000u], GetWeights(map, "default", position: 1));
        Assert.Equal([0x10000u, 0x8000u, 0x10000u], GetWeights(map, "default~ssd", position: 0));
        Assert.Equal(0x60000u, map.Tree.FindBucket("default")!.Weight);
        map.Validate();
        Assert.Equal(map, CrushText.Read(CrushText.Write(map)));
    }

    [Fact]
    public void A_bucket_created_after_the_set_gets_an_entry_when_one_of_its_items_is_reweighted()
    {
        _editor.WeightSets.Create(ChooseArgs.DefaultSet, positions: 1);
        _editor.SetDevice(6, 0x10000, CrushLocation.ParseAll("root=default host=h3"));

        _editor.WeightSets.Reweight(ChooseArgs.DefaultSet, "osd.6", [0x4000]);

        Assert.Equal(
            [0x4000u],
            _editor
                .ToMap()
                .ChooseArgs[ChooseArgs.DefaultSet]
                .Buckets[_editor.ToMap().Tree.FindItem("h3")!.Value]
                .WeightSet[0]
                .AsEnumerable()
        );
        Assert.Equal(0x4000u, GetLastWeight(_editor.ToMap()));

        static uint GetLastWeight(CrushMap map) =>
            map.ChooseArgs[ChooseArgs.DefaultSet].Buckets[map.Tree.FindItem("default")!.Value].WeightSet[0][^1];
    }

    /// <summary>
    /// Shadow trees take their weights from the sets. Otherwise pools of a class would never use a new host.
    /// </summary>
    [Fact]
    public void A_bucket_created_after_the_set_has_its_weight_in_the_shadow_trees()
    {
        _editor.WeightSets.Create(7, positions: 1);
        _editor.SetDevice(6, 0x10000, CrushLocation.ParseAll("root=default host=h3"));
        _editor.Classes.Set(6, "ssd");
        _editor.Move("h0", CrushLocation.ParseAll("root=default rack=r0"));

        Assert.Equal([0x10000u, 0x10000u, 0x10000u, 0x10000u], GetWeights(_editor.ToMap(), "default~ssd", position: 0));
        _editor.ToMap().Validate();
    }

    [Fact]
    public void Reweighting_requires_one_weight_per_position_and_an_existing_set_and_item()
    {
        _editor.WeightSets.Create(7, positions: 2);

        ErrorAssert.Is(
            ErrorCode.InvalidArgument,
            Assert.Throws<CrushException>(() => _editor.WeightSets.Reweight(7, "osd.2", [1])),
            "2",
            "1"
        );
        Assert.Contains(
            "osd.9",
            Assert.Throws<CrushException>(() => _editor.WeightSets.Reweight(7, "osd.9", [1, 1])).Message,
            StringComparison.Ordinal
        );
        ErrorAssert.Is(
            ErrorCode.WeightSetNotFound,
            Assert.Throws<CrushException>(() => _editor.WeightSets.Reweight(8, "osd.2", [1]))
        );
        ErrorAssert.Is(
            ErrorCode.InvalidArgument,
            Assert.Throws<CrushException>(() => _editor.WeightSets.Reweight(7, "default", [1, 1])),
            "'default'"
        );
    }

    [Fact]
    public void An_item_with_zero_weight_in_the_set_is_not_chosen()
    {
        _editor.WeightSets.Create(ChooseArgs.DefaultSet, positions: 1);

        _editor.WeightSets.Reweight(ChooseArgs.DefaultSet, "h1", [0]);

        Assert.DoesNotContain(2, Map(_editor.ToMap()));
        Assert.DoesNotContain(3, Map(_editor.ToMap()));
        Assert.True(_editor.WeightSets.Remove(ChooseArgs.DefaultSet));
        Assert.Contains(2, Map(_editor.ToMap()));
        Assert.False(_editor.WeightSets.Remove(ChooseArgs.DefaultSet));
    }

    private static IEnumerable<uint> GetWeights(CrushMap map, string bucket, int position) =>
        map.ChooseArgs[7].Buckets[map.Tree.FindItem(bucket)!.Value].WeightSet[position].AsEnumerable();

    private static List<int> Map(CrushMap map)
    {
        List<int> all = [];
        var found = new int[2];
        uint[] weights = [.. Enumerable.Repeat(0x10000u, 6)];
        for (uint x = 0; x < 100; x++)
        {
            int count = map.Mapper.Map(0, x, found, weights);
            all.AddRange(found.Take(count));
        }

        return all;
    }
}

using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Admin.Crush;

/// <summary>A bucket or device in a CRUSH hierarchy.</summary>
/// <param name="Depth">The number of its ancestors.</param>
public sealed record CrushTreeRow(int Id, string Name, string Type, int Depth, double Weight, string? Class = null)
{
    /// <summary>A weight of 1 in CRUSH's 16.16 fixed-point format.</summary>
    private const double FixedPointOne = 0x10000;

    /// <summary>
    /// Lists a map's hierarchy. Parents precede their children, and devices that are in no bucket come last.
    /// </summary>
    public static IReadOnlyList<CrushTreeRow> List(CrushMap map)
    {
        List<CrushTreeRow> rows = [];
        foreach (CrushBucket root in map.Tree.Roots)
        {
            rows.AddRange(ListSubtree(map, root.Id, root.Weight, depth: 0));
        }

        IEnumerable<int> unplacedDevices = map.Devices.Keys.Where(id => map.Tree.GetWeight(id) is null);
        foreach (int device in unplacedDevices)
        {
            rows.AddRange(ListSubtree(map, device, weight: 0, depth: 0));
        }

        return [.. rows];
    }

    /// <summary>Lists an item and then, depth first, everything below it.</summary>
    internal static IEnumerable<CrushTreeRow> ListSubtree(CrushMap map, int id, uint weight, int depth)
    {
        string name = map.Tree.GetName(id);
        string type = map.Tree.GetTypeName(id);
        string? deviceClass = map.Devices.GetValueOrDefault(id)?.Class;
        yield return new CrushTreeRow(id, name, type, depth, FromFixedPoint(weight), deviceClass);

        bool isBucket = id < 0;
        if (!isBucket)
        {
            yield break;
        }

        foreach (CrushItem item in map.Buckets[id].Items)
        {
            foreach (CrushTreeRow row in ListSubtree(map, item.Id, item.Weight, depth + 1))
            {
                yield return row;
            }
        }
    }

    internal static double FromFixedPoint(uint weight) => weight / FixedPointOne;
}

/// <summary>A weight set, without its shadow buckets.</summary>
/// <param name="Name">The pool that uses it, or "(compat)" for the set of all pools without their own.</param>
public sealed record WeightSetInfo(string Name, long Id, IReadOnlyList<WeightSetBucket> Buckets)
{
    internal static WeightSetInfo From(OsdMap map, long id, ChooseArgs set)
    {
        List<WeightSetBucket> buckets = [];
        foreach ((int bucketId, ChooseArg overrides) in set.Buckets)
        {
            if (!map.Crush.Tree.IsShadow(bucketId) && !overrides.WeightSet.IsEmpty)
            {
                buckets.Add(ToBucket(map.Crush, bucketId, overrides));
            }
        }

        return new WeightSetInfo(GetName(map, id), id, [.. buckets]);
    }

    private static string GetName(OsdMap map, long id)
    {
        if (id == ChooseArgs.DefaultSet)
        {
            return "(compat)";
        }

        return map.Pools.GetValueOrDefault(id)?.Name ?? $"{id}";
    }

    private static WeightSetBucket ToBucket(CrushMap crush, int bucketId, ChooseArg overrides)
    {
        List<WeightSetItem> items = [];
        foreach ((int index, CrushItem item) in crush.Buckets[bucketId].Items.Index())
        {
            string name = crush.Tree.GetName(item.Id);
            double weight = CrushTreeRow.FromFixedPoint(item.Weight);
            IEnumerable<uint> weightsByPosition = overrides.WeightSet.Select(weights => weights[index]);
            items.Add(new WeightSetItem(name, weight, [.. weightsByPosition.Select(CrushTreeRow.FromFixedPoint)]));
        }

        return new WeightSetBucket(crush.Tree.GetName(bucketId), bucketId, [.. items]);
    }
}

/// <summary>The weights of one bucket's items in a weight set.</summary>
public sealed record WeightSetBucket(string Name, int BucketId, IReadOnlyList<WeightSetItem> Items);

/// <summary>An item's CRUSH weight, and its weight for each replica position in a weight set.</summary>
public sealed record WeightSetItem(string Name, double Weight, IReadOnlyList<double> WeightSet);

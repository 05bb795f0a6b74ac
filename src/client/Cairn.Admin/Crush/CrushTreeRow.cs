using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Admin.Crush;

/// <summary>A bucket or device in a CRUSH hierarchy.</summary>
/// <param name="Depth">The number of its ancestors.</param>
public sealed record CrushTreeRow(int Id, string Name, string Type, int Depth, double Weight, string? Class = null)
{
    /// <summary>
    /// Lists a map's hierarchy. Parents precede their children, and devices that are in no bucket come last.
    /// </summary>
    public static IReadOnlyList<CrushTreeRow> List(CrushMap map) =>
        [
            .. map.Tree.Roots.SelectMany(root => ListSubtree(map, root.Id, root.Weight, 0)),
            .. map
                .Devices.Keys.Where(id => map.Tree.GetWeight(id) is null)
                .SelectMany(id => ListSubtree(map, id, 0, 0)),
        ];

    internal static IEnumerable<CrushTreeRow> ListSubtree(CrushMap map, int id, uint weight, int depth) =>
        (id < 0 ? map.Buckets[id].Items : [])
            .SelectMany(item => ListSubtree(map, item.Id, item.Weight, depth + 1))
            .Prepend(
                new(
                    id,
                    map.Tree.GetName(id),
                    map.Tree.GetTypeName(id),
                    depth,
                    weight / 65536.0,
                    map.Devices.GetValueOrDefault(id)?.Class
                )
            );
}

/// <summary>A weight set, without its shadow buckets.</summary>
/// <param name="Name">The pool that uses it, or "(compat)" for the set of all pools without their own.</param>
public sealed record WeightSetInfo(string Name, long Id, IReadOnlyList<WeightSetBucket> Buckets)
{
    internal static WeightSetInfo From(OsdMap map, long id, ChooseArgs set) =>
        new(
            id == ChooseArgs.DefaultSet ? "(compat)" : map.Pools.GetValueOrDefault(id)?.Name ?? $"{id}",
            id,
            [
                .. from b in set.Buckets
                where !map.Crush.Tree.IsShadow(b.Key) && !b.Value.WeightSet.IsEmpty
                let items = map
                    .Crush.Buckets[b.Key]
                    .Items.Select(
                        (item, i) =>
                            new WeightSetItem(
                                map.Crush.Tree.GetName(item.Id),
                                item.Weight / 65536.0,
                                [.. b.Value.WeightSet.Select(w => w[i] / 65536.0)]
                            )
                    )
                select new WeightSetBucket(map.Crush.Tree.GetName(b.Key), b.Key, [.. items]),
            ]
        );
}

/// <summary>The weights of one bucket's items in a weight set.</summary>
public sealed record WeightSetBucket(string Name, int BucketId, IReadOnlyList<WeightSetItem> Items);

/// <summary>An item's CRUSH weight, and its weight for each replica position in a weight set.</summary>
public sealed record WeightSetItem(string Name, double Weight, IReadOnlyList<double> WeightSet);

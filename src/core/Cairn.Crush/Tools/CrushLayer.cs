using System.Collections.Immutable;
using System.Globalization;
using Cairn.Crush.Editing;

namespace Cairn.Crush.Tools;

/// <summary>
/// One layer of <c>crushtool --build</c>: buckets named <paramref name="Type"/>0, 1, ... with up to
/// <paramref name="Size"/> items each. A size of 0 puts all items in one bucket.
/// </summary>
public sealed record CrushLayer(string Type, BucketAlgorithm Algorithm, int Size)
{
    /// <summary>
    /// Builds a map of devices of weight 1 and layers above them, with one replicated rule over the first root.
    /// </summary>
    /// <exception cref="CrushException">
    /// The map would have no devices or no layers, a size is negative, or a type appears twice.
    /// </exception>
    public static CrushMap Build(int devices, IReadOnlyList<CrushLayer> layers)
    {
        if (
            devices <= 0
            || layers.Count == 0
            || layers.Any(l => l.Size < 0)
            || layers.DistinctBy(l => l.Type).Count() != layers.Count
        )
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                "cannot build the map: it needs at least one device and one layer, sizes must not be negative, "
                    + "and each layer must have a unique type"
            );
        }

        var types = ImmutableSortedDictionary.CreateBuilder<int, string>();
        types.Add(0, "osd");
        for (int i = 0; i < layers.Count; i++)
        {
            types.Add(i + 1, layers[i].Type);
        }

        var buckets = ImmutableSortedDictionary.CreateBuilder<int, CrushBucket>();
        var below = Enumerable.Range(0, devices).Select(id => new CrushItem(id, 0x10000)).ToList();
        for (int level = 0; level < layers.Count; level++)
        {
            below = layers[level].GroupIntoBuckets(below, level + 1, buckets);
        }

        var map = new CrushMap
        {
            Types = types.ToImmutable(),
            Buckets = buckets.ToImmutable(),
            Devices = Enumerable
                .Range(0, devices)
                .ToImmutableSortedDictionary(
                    id => id,
                    id => new CrushDevice(id, string.Create(CultureInfo.InvariantCulture, $"osd.{id}"))
                ),
        };
        map.Validate();
        var editor = new CrushEditor(map);
        editor.Rules.CreateReplicated("replicated_rule", map.Buckets[below[0].Id].Name, layers[0].Type);
        return editor.ToMap();
    }

    private List<CrushItem> GroupIntoBuckets(
        List<CrushItem> items,
        int type,
        ImmutableSortedDictionary<int, CrushBucket>.Builder buckets
    )
    {
        var created = new List<CrushItem>();
        int size = Size == 0 ? items.Count : Size;
        foreach (CrushItem[] part in items.Chunk(size))
        {
            int id = -1 - buckets.Count;
            string name = Size == 0 ? Type : string.Create(CultureInfo.InvariantCulture, $"{Type}{created.Count}");
            var bucket = new CrushBucket
            {
                Id = id,
                Name = name,
                Type = type,
                Algorithm = Algorithm,
                Items = [.. part],
            };
            buckets.Add(id, bucket);
            created.Add(new CrushItem(id, bucket.Weight));
        }

        return created;
    }
}

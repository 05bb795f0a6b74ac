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
        if (devices <= 0 || !AreValid(layers))
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                "cannot build the map: it needs at least one device and one layer, sizes must not be negative, "
                    + "and each layer must have a unique type"
            );
        }

        ImmutableSortedDictionary<int, string> types = CreateTypeNames(layers);

        // The hierarchy is built from the devices up. Each layer groups the items at the top so far.
        var buckets = ImmutableSortedDictionary.CreateBuilder<int, CrushBucket>();
        List<CrushItem> topItems = [.. Enumerable.Range(0, devices).Select(id => new CrushItem(id, CrushWeight.One))];
        for (int level = 0; level < layers.Count; level++)
        {
            topItems = layers[level].GroupIntoBuckets(topItems, type: level + 1, buckets);
        }

        var map = new CrushMap
        {
            Types = types,
            Buckets = buckets.ToImmutable(),
            Devices = CreateDevices(devices),
        };
        map.Validate();

        string firstRoot = map.Buckets[topItems[0].Id].Name;
        var editor = new CrushEditor(map);
        editor.Rules.CreateReplicated("replicated_rule", firstRoot, failureDomain: layers[0].Type);
        return editor.ToMap();
    }

    private static ImmutableSortedDictionary<int, string> CreateTypeNames(IReadOnlyList<CrushLayer> layers)
    {
        // Type 0 is the device type, and each layer has the next higher type.
        var types = ImmutableSortedDictionary.CreateBuilder<int, string>();
        types.Add(0, "osd");
        for (int i = 0; i < layers.Count; i++)
        {
            types.Add(i + 1, layers[i].Type);
        }

        return types.ToImmutable();
    }

    private static bool AreValid(IReadOnlyList<CrushLayer> layers)
    {
        if (layers.Count == 0 || layers.Any(layer => layer.Size < 0))
        {
            return false;
        }

        int distinctTypes = layers.DistinctBy(layer => layer.Type).Count();
        return distinctTypes == layers.Count;
    }

    private static ImmutableSortedDictionary<int, CrushDevice> CreateDevices(int count)
    {
        var devices = ImmutableSortedDictionary.CreateBuilder<int, CrushDevice>();
        for (int id = 0; id < count; id++)
        {
            string name = string.Create(CultureInfo.InvariantCulture, $"osd.{id}");
            devices.Add(id, new CrushDevice(id, name));
        }

        return devices.ToImmutable();
    }

    /// <summary>Adds this layer's buckets above the items, and returns them as the items of the next layer.</summary>
    private List<CrushItem> GroupIntoBuckets(
        List<CrushItem> items,
        int type,
        ImmutableSortedDictionary<int, CrushBucket>.Builder buckets
    )
    {
        var created = new List<CrushItem>();

        // The layer's Size is the number of items per bucket, or 0 for one bucket with all of them. Its Type is the
        // name of the bucket type, such as "host", and the parameter type is that type's number.
        bool isSingleBucket = Size == 0;
        int size = isSingleBucket ? items.Count : Size;
        foreach (CrushItem[] part in items.Chunk(size))
        {
            // Bucket ids count down from -1.
            int id = -1 - buckets.Count;
            string name = isSingleBucket ? Type : string.Create(CultureInfo.InvariantCulture, $"{Type}{created.Count}");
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

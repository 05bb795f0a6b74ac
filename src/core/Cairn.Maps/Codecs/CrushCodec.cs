using System.Collections.Immutable;
using System.Runtime.CompilerServices;
using Cairn.Crush;
using Google.Protobuf;

namespace Cairn.Maps.Codecs;

/// <summary>
/// Encodes and decodes the CRUSH map. Each map is encoded only once, since later epochs mostly carry the same one.
/// </summary>
public static class CrushCodec
{
    private const int TunableCount = 8;

    // The wire form has flat lists of numbers. A shadow is a bucket, a class and the shadow bucket. A step is an
    // operation and its two arguments.
    private const int NumbersPerShadow = 3;
    private const int NumbersPerStep = 3;

    private static readonly ConditionalWeakTable<CrushMap, ByteString> Encoded = [];

    public static ByteString Encode(CrushMap map) => Encoded.GetValue(map, static m => ToWire(m).ToByteString());

    /// <exception cref="MapFormatException">The bytes are not a CRUSH map, or the map is inconsistent.</exception>
    public static CrushMap Decode(ByteString bytes)
    {
        CrushMap map = MapFormatException.DecodeOrThrow("CRUSH map", bytes, static b =>
            FromWire(Wire.CrushMap.Parser.ParseFrom(b))
        );
        Encoded.TryAdd(map, bytes);
        return map;
    }

    /// <summary>Encodes a CRUSH map. The tunables are stored as a list, so their order is part of the format.</summary>
    private static Wire.CrushMap ToWire(CrushMap map)
    {
        CrushTunables tunables = map.Tunables;
        var wire = new Wire.CrushMap
        {
            Tunables =
            {
                (uint)tunables.ChooseLocalTries,
                (uint)tunables.ChooseLocalFallbackTries,
                (uint)tunables.ChooseTotalTries,
                (uint)tunables.ChooseLeafDescendOnce,
                (uint)tunables.ChooseLeafVaryR,
                (uint)tunables.ChooseLeafStable,
                (uint)tunables.StrawCalcVersion,
                (uint)tunables.AllowedBucketAlgorithms,
            },
        };

        wire.Devices.AddRange(map.Devices.Values.Select(ToWire));
        wire.Types_.AddRange(map.Types.Select(t => new Wire.CrushName { Id = t.Key, Name = t.Value }));
        wire.Classes.AddRange(map.Classes.Select(c => new Wire.CrushName { Id = c.Key, Name = c.Value }));
        wire.Buckets.AddRange(map.Buckets.Values.Select(ToWire));

        // A shadow is the copy of a bucket for one device class. It is stored as three numbers: bucket, class, shadow.
        wire.Shadows.AddRange(map.Shadows.SelectMany(s => new[] { s.Key.Bucket, s.Key.Class, s.Value }));
        wire.Rules.AddRange(map.Rules.Values.Select(ToWire));
        wire.ChooseArgs.AddRange(map.ChooseArgs.Select(ToWire));
        return wire;
    }

    /// <summary>Encodes a device. The default name, osd.ID, is stored as an empty string.</summary>
    private static Wire.CrushDevice ToWire(CrushDevice device) =>
        new()
        {
            Id = (uint)device.Id,
            Name = device.Name == $"osd.{device.Id}" ? "" : device.Name,
            Class = device.Class ?? "",
        };

    private static Wire.CrushBucket ToWire(CrushBucket bucket) =>
        new()
        {
            Id = bucket.Id,
            Name = bucket.Name,
            Type = (uint)bucket.Type,
            Algorithm = (uint)bucket.Algorithm,
            Hash = bucket.Hash,
            Items = { bucket.Items.Select(i => i.Id) },
            Weights = { bucket.Items.Select(i => i.Weight) },
        };

    private static Wire.CrushRule ToWire(CrushRule rule) =>
        new()
        {
            Id = (uint)rule.Id,
            Name = rule.Name,
            Type = (uint)rule.Type,
            MinSize = (uint)rule.MinSize,
            MaxSize = (uint)rule.MaxSize,
            Steps = { rule.Steps.SelectMany(s => new[] { (int)s.Op, s.Arg1, s.Arg2 }) },
        };

    private static Wire.CrushChooseArgs ToWire(KeyValuePair<long, ChooseArgs> set)
    {
        var wire = new Wire.CrushChooseArgs { Id = set.Key };
        foreach ((int bucket, ChooseArg arg) in set.Value.Buckets)
        {
            wire.Buckets.Add(
                new Wire.CrushChooseArg
                {
                    Bucket = bucket,
                    Positions = (uint)arg.WeightSet.Length,
                    Weights = { arg.WeightSet.SelectMany(w => w) },
                    Ids = { arg.Ids },
                }
            );
        }

        return wire;
    }

    /// <summary>Decodes and validates a CRUSH map.</summary>
    private static CrushMap FromWire(Wire.CrushMap wire)
    {
        var map = new CrushMap
        {
            Tunables = DecodeTunables(wire),
            Devices = wire.Devices.ToImmutableSortedDictionary(d => (int)d.Id, FromWire),
            Types = wire.Types_.ToImmutableSortedDictionary(t => t.Id, t => t.Name),
            Classes = wire.Classes.ToImmutableSortedDictionary(c => c.Id, c => c.Name),
            Buckets = wire.Buckets.ToImmutableSortedDictionary(b => b.Id, FromWire),
            Shadows = DecodeShadows(wire.Shadows),
            Rules = wire.Rules.ToImmutableSortedDictionary(r => (int)r.Id, FromWire),
            ChooseArgs = wire.ChooseArgs.ToImmutableSortedDictionary(a => a.Id, FromWire),
        };

        map.Validate();
        return map;
    }

    /// <summary>Decodes the tunables, which are stored as a list in a fixed order.</summary>
    private static CrushTunables DecodeTunables(Wire.CrushMap wire)
    {
        if (wire.Tunables.Count != TunableCount)
        {
            throw new MapFormatException(
                $"expected {TunableCount} tunables in the CRUSH map, found {wire.Tunables.Count}"
            );
        }

        return new CrushTunables
        {
            ChooseLocalTries = (int)wire.Tunables[0],
            ChooseLocalFallbackTries = (int)wire.Tunables[1],
            ChooseTotalTries = (int)wire.Tunables[2],
            ChooseLeafDescendOnce = (int)wire.Tunables[3],
            ChooseLeafVaryR = (int)wire.Tunables[4],
            ChooseLeafStable = (int)wire.Tunables[5],
            StrawCalcVersion = (int)wire.Tunables[6],
            AllowedBucketAlgorithms = (int)wire.Tunables[7],
        };
    }

    private static ImmutableSortedDictionary<ShadowKey, int> DecodeShadows(IEnumerable<int> numbers)
    {
        IEnumerable<int[]> shadows = numbers.Chunk(NumbersPerShadow);
        return shadows.ToImmutableSortedDictionary(s => new ShadowKey(Bucket: s[0], Class: s[1]), s => s[2]);
    }

    private static CrushDevice FromWire(Wire.CrushDevice wire)
    {
        string name = wire.Name.Length == 0 ? $"osd.{wire.Id}" : wire.Name;
        string? deviceClass = wire.Class.Length == 0 ? null : wire.Class;
        return new CrushDevice((int)wire.Id, name, deviceClass);
    }

    private static CrushBucket FromWire(Wire.CrushBucket wire)
    {
        if (wire.Items.Count != wire.Weights.Count)
        {
            throw new MapFormatException(
                $"bucket {wire.Id} has {wire.Items.Count} item(s), but {wire.Weights.Count} weight(s)"
            );
        }

        return new CrushBucket
        {
            Id = wire.Id,
            Name = wire.Name,
            Type = (int)wire.Type,
            Algorithm = (BucketAlgorithm)wire.Algorithm,
            Hash = checked((byte)wire.Hash),
            Items = [.. wire.Items.Zip(wire.Weights, (id, weight) => new CrushItem(id, weight))],
        };
    }

    private static CrushRule FromWire(Wire.CrushRule wire) =>
        new()
        {
            Id = (int)wire.Id,
            Name = wire.Name,
            Type = (CrushRuleType)wire.Type,
            MinSize = (int)wire.MinSize,
            MaxSize = (int)wire.MaxSize,
            Steps = [.. wire.Steps.Chunk(NumbersPerStep).Select(s => new CrushStep((CrushOp)s[0], s[1], s[2]))],
        };

    private static ChooseArgs FromWire(Wire.CrushChooseArgs wire) =>
        new(wire.Buckets.ToImmutableSortedDictionary(b => b.Bucket, FromWire));

    /// <summary>
    /// Decodes the weight set of a bucket. It has one row of weights for each position in a PG's set of OSDs, and the
    /// rows are stored one after another.
    /// </summary>
    private static ChooseArg FromWire(Wire.CrushChooseArg wire)
    {
        int positions = (int)wire.Positions;
        int rowLength = positions > 0 ? wire.Weights.Count / positions : 0;
        bool hasEqualRows = rowLength * positions == wire.Weights.Count;
        if (positions is < 0 or > CrushMap.PositionLimit || !hasEqualRows)
        {
            throw new MapFormatException(
                $"the weight set of bucket {wire.Bucket} has {wire.Weights.Count} weight(s) for {positions} position(s)"
            );
        }

        List<ImmutableArray<uint>> rows = [];
        for (int position = 0; position < positions; position++)
        {
            rows.Add(wire.Weights.Skip(position * rowLength).Take(rowLength).ToImmutableArray());
        }

        return new ChooseArg { WeightSet = [.. rows], Ids = [.. wire.Ids] };
    }
}

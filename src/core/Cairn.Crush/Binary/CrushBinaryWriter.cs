using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Immutable;
using System.Text;
using Cairn.Crush.Mapping;

namespace Cairn.Crush.Binary;

/// <summary>Writes a map in Ceph's compiled format.</summary>
internal sealed class CrushBinaryWriter(CrushMap map)
{
    // The format has an entry for each id down to the lowest. This limits that table to 16 MiB.
    private const int MaxSlots = 1 << 22;

    // These values start a slot in the table of buckets or rules. A bucket that exists starts with its algorithm.
    private const uint EmptySlot = 0;
    private const uint RulePresent = 1;

    private readonly ArrayBufferWriter<byte> _bytes = new();

    /// <summary>Returns the map in Ceph's compiled format.</summary>
    public byte[] Write()
    {
        int bucketSlots = CrushBinary.GetBucketSlotCount(map);
        int ruleSlots = map.Rules.IsEmpty ? 0 : map.Rules.Keys.Max() + 1;
        if (bucketSlots > MaxSlots)
        {
            throw new CrushException(
                ErrorCode.CrushMapTooComplex,
                $"bucket id {map.Buckets.Keys.First()} is too low for the compiled format: "
                    + $"the bucket table would have {bucketSlots} entries"
            );
        }

        WriteUInt32(CrushBinary.Magic);
        WriteInt32(bucketSlots);
        WriteInt32(ruleSlots);
        WriteInt32(map.Mapper.MaxDevices);

        WriteBucketTable(bucketSlots);
        WriteRuleTable(ruleSlots);

        WriteNameTables();

        WriteTunables(map.Tunables);
        WriteItemClasses();
        WriteNames(map.Classes);
        WriteShadowBuckets();
        WriteChooseArgs();
        return _bytes.WrittenSpan.ToArray();
    }

    /// <summary>Writes a slot for every bucket id, even an unused one. Bucket ids count down from -1.</summary>
    private void WriteBucketTable(int slotCount)
    {
        for (int slot = 0; slot < slotCount; slot++)
        {
            WriteBucket(map.Buckets.GetValueOrDefault(-1 - slot));
        }
    }

    /// <summary>Writes a slot for every rule id, even an unused one.</summary>
    private void WriteRuleTable(int slotCount)
    {
        for (int id = 0; id < slotCount; id++)
        {
            WriteRule(map.Rules.GetValueOrDefault(id));
        }
    }

    /// <summary>Writes the names of the types, of the buckets and devices, and of the rules.</summary>
    private void WriteNameTables()
    {
        var bucketNames = map.Buckets.Values.Select(bucket => KeyValuePair.Create(bucket.Id, bucket.Name));
        var deviceNames = map.Devices.Values.Select(device => KeyValuePair.Create(device.Id, device.Name));
        var ruleNames = map.Rules.Values.Select(rule => KeyValuePair.Create(rule.Id, rule.Name));
        WriteNames(map.Types);
        WriteNames([.. bucketNames, .. deviceNames]);
        WriteNames([.. ruleNames]);
    }

    /// <summary>Writes one slot of the table of buckets. The slot is empty if the bucket is null.</summary>
    private void WriteBucket(CrushBucket? bucket)
    {
        if (bucket is null)
        {
            WriteUInt32(EmptySlot);
            return;
        }

        // The format has the algorithm twice: at the start of the slot, and in the header that follows.
        WriteUInt32((uint)bucket.Algorithm);
        WriteInt32(bucket.Id);
        WriteUInt16((ushort)bucket.Type);
        WriteByte((byte)bucket.Algorithm);
        WriteByte(bucket.Hash);
        WriteUInt32(bucket.Weight);

        WriteInt32(bucket.Items.Length);
        foreach (CrushItem item in bucket.Items)
        {
            WriteInt32(item.Id);
        }

        WriteWeights(bucket);
    }

    /// <summary>Writes the weights of a bucket's items, in the layout of the bucket's algorithm.</summary>
    private void WriteWeights(CrushBucket bucket)
    {
        uint[] weights = [.. bucket.Items.Select(item => item.Weight)];
        switch (bucket.Algorithm)
        {
            case BucketAlgorithm.Uniform:
                WriteUInt32(weights.FirstOrDefault());
                break;
            case BucketAlgorithm.List:
                WritePairs(weights, ComputeCumulativeWeights(weights));
                break;
            case BucketAlgorithm.Tree:
                WriteTreeWeights(bucket);
                break;
            case BucketAlgorithm.Straw:
                WritePairs(weights, StrawLengthCalculator.Compute(map.Tunables.StrawCalcVersion, weights));
                break;
            default:
                WriteUInt32Array(weights);
                break;
        }
    }

    private void WriteTreeWeights(CrushBucket bucket)
    {
        uint[] nodes = TreeBucketLayout.ComputeWeights(bucket.Items.AsSpan());
        if (nodes.Length > byte.MaxValue)
        {
            throw new CrushException(
                ErrorCode.CrushMapTooComplex,
                $"tree bucket '{bucket.Name}' has {bucket.Items.Length} items, "
                    + "but Ceph's compiled format allows at most 64"
            );
        }

        WriteByte((byte)nodes.Length);
        WriteUInt32Array(nodes);
    }

    /// <summary>Returns, for each item of a list bucket, the sum of its weight and all weights before it.</summary>
    internal static uint[] ComputeCumulativeWeights(uint[] weights)
    {
        var sums = new uint[weights.Length];
        uint sum = 0;
        for (int i = 0; i < weights.Length; i++)
        {
            sum += weights[i];
            sums[i] = sum;
        }

        return sums;
    }

    /// <summary>Writes one slot of the table of rules. The slot is empty if the rule is null.</summary>
    private void WriteRule(CrushRule? rule)
    {
        if (rule is null)
        {
            WriteUInt32(EmptySlot);
            return;
        }

        WriteUInt32(RulePresent);
        WriteInt32(rule.Steps.Length);
        WriteByte((byte)rule.Id);
        WriteByte((byte)rule.Type);
        WriteByte((byte)rule.MinSize);
        WriteByte((byte)rule.MaxSize);

        foreach (CrushStep step in rule.Steps)
        {
            WriteUInt32((uint)step.Op);
            WriteInt32(step.Arg1);
            WriteInt32(step.Arg2);
        }
    }

    private void WriteTunables(CrushTunables tunables)
    {
        WriteInt32(tunables.ChooseLocalTries);
        WriteInt32(tunables.ChooseLocalFallbackTries);
        WriteInt32(tunables.ChooseTotalTries);
        WriteInt32(tunables.ChooseLeafDescendOnce);
        WriteByte((byte)tunables.ChooseLeafVaryR);
        WriteByte((byte)tunables.StrawCalcVersion);
        WriteInt32(tunables.AllowedBucketAlgorithms);
        WriteByte((byte)tunables.ChooseLeafStable);
    }

    /// <summary>Writes the class id of each shadow bucket and of each device that has a class.</summary>
    private void WriteItemClasses()
    {
        Dictionary<string, int> classIds = map.Classes.ToDictionary(entry => entry.Value, entry => entry.Key);

        var classOfItem = new SortedDictionary<int, int>();
        foreach ((ShadowKey key, int shadow) in map.Shadows)
        {
            classOfItem.Add(shadow, key.Class);
        }

        foreach (CrushDevice device in map.Devices.Values)
        {
            if (device.Class is not null)
            {
                classOfItem.Add(device.Id, classIds[device.Class]);
            }
        }

        WriteInt32(classOfItem.Count);
        foreach ((int item, int classId) in classOfItem)
        {
            WriteInt32(item);
            WriteInt32(classId);
        }
    }

    private void WriteShadowBuckets()
    {
        var shadowsByBucket = map.Shadows.GroupBy(entry => entry.Key.Bucket).ToList();

        WriteInt32(shadowsByBucket.Count);
        foreach (IGrouping<int, KeyValuePair<ShadowKey, int>> shadows in shadowsByBucket)
        {
            WriteInt32(shadows.Key);
            WriteInt32(shadows.Count());
            foreach ((ShadowKey key, int shadow) in shadows)
            {
                WriteInt32(key.Class);
                WriteInt32(shadow);
            }
        }
    }

    private void WriteChooseArgs()
    {
        WriteInt32(map.ChooseArgs.Count);
        foreach ((long id, ChooseArgs args) in map.ChooseArgs)
        {
            WriteInt64(id);

            // The format lists the buckets by ascending slot, which is by descending id.
            var entries = args.Buckets.Where(entry => !entry.Value.IsEmpty).Reverse().ToList();
            WriteInt32(entries.Count);
            foreach ((int bucket, ChooseArg arg) in entries)
            {
                WriteInt32(-1 - bucket);
                WriteChooseArg(arg);
            }
        }
    }

    private void WriteChooseArg(ChooseArg arg)
    {
        WriteInt32(arg.WeightSet.Length);
        foreach (ImmutableArray<uint> weights in arg.WeightSet)
        {
            WriteInt32(weights.Length);
            WriteUInt32Array([.. weights]);
        }

        WriteInt32(arg.Ids.Length);
        foreach (int item in arg.Ids)
        {
            WriteInt32(item);
        }
    }

    private void WriteNames(IReadOnlyCollection<KeyValuePair<int, string>> names)
    {
        WriteInt32(names.Count);
        foreach ((int id, string name) in names)
        {
            WriteInt32(id);
            byte[] text = Encoding.UTF8.GetBytes(name);
            WriteInt32(text.Length);
            _bytes.Write(text);
        }
    }

    private void WritePairs(uint[] first, uint[] second)
    {
        for (int i = 0; i < first.Length; i++)
        {
            WriteUInt32(first[i]);
            WriteUInt32(second[i]);
        }
    }

    private void WriteUInt32Array(uint[] values)
    {
        foreach (uint value in values)
        {
            WriteUInt32(value);
        }
    }

    private void WriteByte(byte value) => _bytes.Write([value]);

    private void WriteUInt16(ushort value) => _bytes.Write([(byte)value, (byte)(value >> 8)]);

    private void WriteInt64(long value)
    {
        BinaryPrimitives.WriteInt64LittleEndian(_bytes.GetSpan(sizeof(long)), value);
        _bytes.Advance(sizeof(long));
    }

    private void WriteInt32(int value) => WriteUInt32((uint)value);

    private void WriteUInt32(uint value)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(_bytes.GetSpan(sizeof(uint)), value);
        _bytes.Advance(sizeof(uint));
    }
}

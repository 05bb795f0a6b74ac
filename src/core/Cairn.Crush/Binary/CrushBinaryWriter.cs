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

    private readonly ArrayBufferWriter<byte> _bytes = new();

    public byte[] Write()
    {
        int slots = CrushBinary.GetBucketSlotCount(map);
        int rules = map.Rules.IsEmpty ? 0 : map.Rules.Keys.Max() + 1;
        if (slots > MaxSlots)
        {
            throw new CrushException(
                ErrorCode.CrushMapTooComplex,
                $"bucket id {map.Buckets.Keys.First()} is too low for the compiled format: the bucket table would have {slots} entries"
            );
        }

        WriteUInt32(CrushBinary.Magic);
        WriteInt32(slots);
        WriteInt32(rules);
        WriteInt32(map.Mapper.MaxDevices);
        for (int slot = 0; slot < slots; slot++)
        {
            WriteBucket(map.Buckets.GetValueOrDefault(-1 - slot));
        }

        for (int id = 0; id < rules; id++)
        {
            WriteRule(map.Rules.GetValueOrDefault(id));
        }

        WriteNames(map.Types);
        WriteNames(
            map.Buckets.Values.Select(b => KeyValuePair.Create(b.Id, b.Name))
                .Concat(map.Devices.Values.Select(d => KeyValuePair.Create(d.Id, d.Name)))
                .ToList()
        );
        WriteNames(map.Rules.Values.Select(r => KeyValuePair.Create(r.Id, r.Name)).ToList());
        WriteTunables(map.Tunables);
        WriteClasses();
        WriteChooseArgs();
        return _bytes.WrittenSpan.ToArray();
    }

    private void WriteBucket(CrushBucket? bucket)
    {
        WriteUInt32(bucket is null ? 0 : (uint)bucket.Algorithm);
        if (bucket is null)
        {
            return;
        }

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

        uint[] weights = [.. bucket.Items.Select(i => i.Weight)];
        switch (bucket.Algorithm)
        {
            case BucketAlgorithm.Uniform:
                WriteUInt32(weights.FirstOrDefault());
                break;
            case BucketAlgorithm.List:
                WritePairs(weights, ComputeCumulativeWeights(weights));
                break;
            case BucketAlgorithm.Tree:
                uint[] nodes = TreeBucketLayout.ComputeWeights(bucket.Items.AsSpan());
                if (nodes.Length > byte.MaxValue)
                {
                    throw new CrushException(
                        ErrorCode.CrushMapTooComplex,
                        $"tree bucket '{bucket.Name}' has {bucket.Items.Length} items, but Ceph's compiled format allows at most 64"
                    );
                }

                WriteByte((byte)nodes.Length);
                WriteUInt32Array(nodes);
                break;
            case BucketAlgorithm.Straw:
                WritePairs(weights, StrawLengthCalculator.Compute(map.Tunables.StrawCalcVersion, weights));
                break;
            default:
                WriteUInt32Array(weights);
                break;
        }
    }

    internal static uint[] ComputeCumulativeWeights(uint[] weights)
    {
        var sums = new uint[weights.Length];
        uint sum = 0;
        for (int i = 0; i < weights.Length; i++)
        {
            sums[i] = sum += weights[i];
        }

        return sums;
    }

    private void WriteRule(CrushRule? rule)
    {
        WriteUInt32(rule is null ? 0u : 1u);
        if (rule is null)
        {
            return;
        }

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

    private void WriteClasses()
    {
        Dictionary<string, int> ids = map.Classes.ToDictionary(c => c.Value, c => c.Key);
        var classOf = new SortedDictionary<int, int>(map.Shadows.ToDictionary(s => s.Value, s => s.Key.Class));
        foreach (CrushDevice device in map.Devices.Values.Where(d => d.Class is not null))
        {
            classOf.Add(device.Id, ids[device.Class!]);
        }

        WriteInt32(classOf.Count);
        foreach ((int item, int deviceClass) in classOf)
        {
            WriteInt32(item);
            WriteInt32(deviceClass);
        }

        WriteNames(map.Classes);
        IGrouping<int, KeyValuePair<ShadowKey, int>>[] buckets = [.. map.Shadows.GroupBy(s => s.Key.Bucket)];
        WriteInt32(buckets.Length);
        foreach (IGrouping<int, KeyValuePair<ShadowKey, int>> bucket in buckets)
        {
            WriteInt32(bucket.Key);
            WriteInt32(bucket.Count());
            foreach ((ShadowKey key, int shadow) in bucket)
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
            WriteUInt32((uint)id);
            WriteUInt32((uint)(id >> 32));
            KeyValuePair<int, ChooseArg>[] set =
            [
                .. args.Buckets.Where(b => !b.Value.WeightSet.IsEmpty || !b.Value.Ids.IsEmpty).Reverse(),
            ];
            WriteInt32(set.Length);
            foreach ((int bucket, ChooseArg arg) in set)
            {
                WriteInt32(-1 - bucket);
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

    private void WriteInt32(int value) => WriteUInt32((uint)value);

    private void WriteUInt32(uint value)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(_bytes.GetSpan(sizeof(uint)), value);
        _bytes.Advance(sizeof(uint));
    }
}

using System.Buffers.Binary;
using System.Collections.Immutable;
using System.Text;
using Cairn.Crush.Mapping;

namespace Cairn.Crush.Binary;

/// <summary>
/// Reads Ceph's compiled format. Each count is checked against the remaining input, so a few corrupt bytes cannot cause
/// a huge allocation.
/// </summary>
internal ref struct CrushBinaryReader(ReadOnlySpan<byte> bytes)
{
    private readonly ReadOnlySpan<byte> _bytes = bytes;
    private int _offset;

    // The format stores straw lengths although they follow from the weights. They are checked once the tunables are
    // known.
    private readonly List<(int Bucket, uint[] Weights, uint[] Lengths)> _straws = [];

    public CrushMap Read()
    {
        if (ReadUInt32() != CrushBinary.Magic)
        {
            throw new CrushException(ErrorCode.CrushMapInvalid, "not a compiled CRUSH map: bad magic number");
        }

        int slots = ReadCount(sizeof(uint), "buckets");
        int ruleSlots = ReadCount(sizeof(uint), "rules");
        ReadInt32(); // The number of devices, which can be derived from their ids.
        var buckets = ImmutableSortedDictionary.CreateBuilder<int, CrushBucket>();
        for (int slot = 0; slot < slots; slot++)
        {
            if (ReadBucket(-1 - slot) is { } bucket)
            {
                buckets.Add(bucket.Id, bucket);
            }
        }

        var rules = ImmutableSortedDictionary.CreateBuilder<int, CrushRule>();
        for (int id = 0; id < ruleSlots; id++)
        {
            if (ReadUInt32() != 0)
            {
                rules.Add(id, ReadRule(id));
            }
        }

        ImmutableSortedDictionary<int, string> types = ReadNames("type");
        ImmutableSortedDictionary<int, string> names = ReadNames("item");
        ImmutableSortedDictionary<int, string> ruleNames = ReadNames("rule");
        CrushTunables tunables = ReadTunables();
        ImmutableSortedDictionary<int, int> deviceClasses = ReadIdMap("device");
        ImmutableSortedDictionary<int, string> classes = AtEnd
            ? ImmutableSortedDictionary<int, string>.Empty
            : ReadNames("class");
        ImmutableSortedDictionary<ShadowKey, int> shadows = ReadShadowBuckets();
        CrushMap map = new()
        {
            Tunables = tunables,
            Types = types.ContainsKey(0) ? types : types.Add(0, "osd"),
            Devices = ReadDevices(names, deviceClasses, classes),
            Buckets = buckets.Values.ToImmutableSortedDictionary(
                b => b.Id,
                b => b with { Name = names.GetValueOrDefault(b.Id, $"bucket{-1 - b.Id}") }
            ),
            Rules = rules.Values.ToImmutableSortedDictionary(
                r => r.Id,
                r => r with { Name = ruleNames.GetValueOrDefault(r.Id, $"rule{r.Id}") }
            ),
            Classes = classes,
            Shadows = shadows,
            ChooseArgs = ReadChooseArgs(),
        };
        ValidateStrawLengths(tunables);
        map.Validate();
        return map;
    }

    private CrushBucket? ReadBucket(int slot)
    {
        uint algorithm = ReadUInt32();
        if (algorithm == 0)
        {
            return null;
        }

        int id = ReadInt32();
        ushort type = (ushort)(ReadByte() | (ReadByte() << 8));
        byte sameAlgorithm = ReadByte();
        byte hash = ReadByte();
        ReadUInt32(); // The bucket's weight, which is the sum of its items' weights.
        if (id != slot || algorithm != sameAlgorithm)
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"corrupt bucket header: expected id {slot} and algorithm {algorithm}, found id {id} and algorithm {sameAlgorithm}"
            );
        }

        int size = ReadCount(sizeof(int), "items");
        var ids = new int[size];
        for (int i = 0; i < size; i++)
        {
            ids[i] = ReadInt32();
        }

        uint[] weights = ReadWeights(id, (BucketAlgorithm)algorithm, size);
        return new CrushBucket
        {
            Id = id,
            Name = "",
            Type = type,
            Algorithm = (BucketAlgorithm)algorithm,
            Hash = hash,
            Items = [.. ids.Zip(weights, (item, weight) => new CrushItem(item, weight))],
        };
    }

    private uint[] ReadWeights(int id, BucketAlgorithm algorithm, int size)
    {
        switch (algorithm)
        {
            case BucketAlgorithm.Uniform:
                uint each = ReadUInt32();
                return [.. Enumerable.Repeat(each, size)];
            case BucketAlgorithm.List:
                (uint[] weights, uint[] sums) = ReadPairs(size);
                return sums.AsSpan().SequenceEqual(CrushBinaryWriter.ComputeCumulativeWeights(weights))
                    ? weights
                    : throw new CrushException(
                        ErrorCode.CrushMapInvalid,
                        $"the cumulative weights of list bucket {id} do not match its item weights"
                    );
            case BucketAlgorithm.Tree:
                uint[] nodes = ReadUInt32Array(ReadByte());
                return GetTreeWeights(id, nodes, size);
            case BucketAlgorithm.Straw:
                (uint[] ofItems, uint[] lengths) = ReadPairs(size);
                _straws.Add((id, ofItems, lengths));
                return ofItems;
            case BucketAlgorithm.Straw2:
                return ReadUInt32Array(size);
            default:
                throw new CrushException(
                    ErrorCode.CrushMapInvalid,
                    $"bucket {id} has unknown algorithm {(byte)algorithm}"
                );
        }
    }

    private static uint[] GetTreeWeights(int id, uint[] nodes, int size)
    {
        if (size > 0 && TreeBucketLayout.GetLeaf(size - 1) >= nodes.Length)
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"tree bucket {id} has {nodes.Length} node(s), too few for {size} item(s)"
            );
        }

        uint[] weights = [.. Enumerable.Range(0, size).Select(i => nodes[TreeBucketLayout.GetLeaf(i)])];
        return nodes
            .AsSpan()
            .SequenceEqual(TreeBucketLayout.ComputeWeights([.. weights.Select(w => new CrushItem(0, w))]))
            ? weights
            : throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"the node weights of tree bucket {id} do not match its item weights"
            );
    }

    /// <summary>
    /// Rejects straw lengths that were not computed with the version given in the tunables. Recomputing them would move
    /// data.
    /// </summary>
    private readonly void ValidateStrawLengths(CrushTunables tunables)
    {
        foreach ((int bucket, uint[] weights, uint[] lengths) in _straws)
        {
            if (!lengths.AsSpan().SequenceEqual(StrawLengthCalculator.Compute(tunables.StrawCalcVersion, weights)))
            {
                throw new CrushException(
                    ErrorCode.CrushMapInvalid,
                    $"the straw lengths of bucket {bucket} do not match straw_calc_version {tunables.StrawCalcVersion}; "
                        + "recalculate them with 'ceph osd crush reweight-all'"
                );
            }
        }
    }

    private CrushRule ReadRule(int id)
    {
        int length = ReadCount(3 * sizeof(int), "steps");
        ReadByte(); // The ruleset, which equals the rule id since Ceph 12.
        (byte type, byte minSize, byte maxSize) = (ReadByte(), ReadByte(), ReadByte());
        var steps = ImmutableArray.CreateBuilder<CrushStep>(length);
        for (int i = 0; i < length; i++)
        {
            steps.Add(new CrushStep((CrushOp)ReadInt32(), ReadInt32(), ReadInt32()));
        }

        return new CrushRule
        {
            Id = id,
            Name = "",
            Type = (CrushRuleType)type,
            MinSize = minSize,
            MaxSize = maxSize,
            Steps = steps.MoveToImmutable(),
        };
    }

    private CrushTunables ReadTunables()
    {
        CrushTunables tunables = CrushTunables.Legacy;
        tunables = AtEnd
            ? tunables
            : tunables with
            {
                ChooseLocalTries = ReadInt32(),
                ChooseLocalFallbackTries = ReadInt32(),
                ChooseTotalTries = ReadInt32(),
            };
        tunables = AtEnd ? tunables : tunables with { ChooseLeafDescendOnce = ReadInt32() };
        tunables = AtEnd ? tunables : tunables with { ChooseLeafVaryR = ReadByte() };
        tunables = AtEnd ? tunables : tunables with { StrawCalcVersion = ReadByte() };
        tunables = AtEnd ? tunables : tunables with { AllowedBucketAlgorithms = ReadInt32() };
        tunables = AtEnd ? tunables : tunables with { ChooseLeafStable = ReadByte() };
        return tunables;
    }

    private static ImmutableSortedDictionary<int, CrushDevice> ReadDevices(
        ImmutableSortedDictionary<int, string> names,
        ImmutableSortedDictionary<int, int> deviceClasses,
        ImmutableSortedDictionary<int, string> classes
    )
    {
        var devices = ImmutableSortedDictionary.CreateBuilder<int, CrushDevice>();
        foreach ((int id, string name) in names.Where(n => n.Key >= 0))
        {
            string? deviceClass = !deviceClasses.TryGetValue(id, out int number)
                ? null
                : classes.GetValueOrDefault(number)
                    ?? throw new CrushException(
                        ErrorCode.CrushMapInvalid,
                        $"device {id} refers to device class id {number}, which is not defined"
                    );
            devices.Add(id, new CrushDevice(id, name, deviceClass));
        }

        return devices.ToImmutable();
    }

    private ImmutableSortedDictionary<ShadowKey, int> ReadShadowBuckets()
    {
        var shadows = ImmutableSortedDictionary.CreateBuilder<ShadowKey, int>();
        int count = AtEnd ? 0 : ReadCount(2 * sizeof(int), "shadow trees");
        for (int i = 0; i < count; i++)
        {
            int bucket = ReadInt32();
            foreach ((int deviceClass, int shadow) in ReadIdMap("shadow"))
            {
                shadows[new ShadowKey(bucket, deviceClass)] = shadow;
            }
        }

        return shadows.ToImmutable();
    }

    private ImmutableSortedDictionary<long, ChooseArgs> ReadChooseArgs()
    {
        var sets = ImmutableSortedDictionary.CreateBuilder<long, ChooseArgs>();
        int count = AtEnd ? 0 : ReadCount(sizeof(long) + sizeof(int), "weight sets");
        for (int i = 0; i < count; i++)
        {
            long id = BinaryPrimitives.ReadInt64LittleEndian(ReadBytes(sizeof(long)));
            var buckets = ImmutableSortedDictionary.CreateBuilder<int, ChooseArg>();
            for (int left = ReadCount(3 * sizeof(int), "weight set buckets"); left > 0; left--)
            {
                int bucket = -1 - ReadInt32();
                var positions = ImmutableArray.CreateBuilder<ImmutableArray<uint>>();
                for (int position = ReadCount(sizeof(int), "positions"); position > 0; position--)
                {
                    positions.Add([.. ReadUInt32Array(ReadCount(sizeof(uint), "weights"))]);
                }

                ImmutableArray<int> ids = [.. ReadUInt32Array(ReadCount(sizeof(int), "ids")).Select(item => (int)item)];
                if (positions.Count > 0 || !ids.IsEmpty)
                {
                    buckets[bucket] = new ChooseArg { WeightSet = positions.ToImmutable(), Ids = ids };
                }
            }

            sets[id] = new ChooseArgs(buckets.ToImmutable());
        }

        return sets.ToImmutable();
    }

    private ImmutableSortedDictionary<int, string> ReadNames(string what)
    {
        var names = ImmutableSortedDictionary.CreateBuilder<int, string>();
        int count = ReadCount(2 * sizeof(int), $"{what} names");
        for (int i = 0; i < count; i++)
        {
            int id = ReadInt32();
            names[id] = Encoding.UTF8.GetString(ReadBytes(ReadCount(1, $"bytes of a {what} name")));
        }

        return names.ToImmutable();
    }

    private ImmutableSortedDictionary<int, int> ReadIdMap(string what)
    {
        var numbers = ImmutableSortedDictionary.CreateBuilder<int, int>();
        int count = AtEnd ? 0 : ReadCount(2 * sizeof(int), $"{what} classes");
        for (int i = 0; i < count; i++)
        {
            int id = ReadInt32();
            numbers[id] = ReadInt32();
        }

        return numbers.ToImmutable();
    }

    private (uint[] First, uint[] Second) ReadPairs(int count)
    {
        uint[] both = ReadUInt32Array(2 * (long)count);
        return ([.. both.Where((_, i) => i % 2 == 0)], [.. both.Where((_, i) => i % 2 == 1)]);
    }

    private uint[] ReadUInt32Array(long count)
    {
        ReadOnlySpan<byte> bytes = ReadBytes(count * sizeof(uint));
        var values = new uint[count];
        for (int i = 0; i < values.Length; i++)
        {
            values[i] = BinaryPrimitives.ReadUInt32LittleEndian(bytes[(i * sizeof(uint))..]);
        }

        return values;
    }

    /// <summary>
    /// Reads the number of elements that follow, each of which takes at least the given number of bytes.
    /// </summary>
    private int ReadCount(int bytesEach, string what)
    {
        uint count = ReadUInt32();
        return (long)count * bytesEach <= _bytes.Length - _offset
            ? (int)count
            : throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"the compiled map is truncated: expected {count} {what}"
            );
    }

    private readonly bool AtEnd => _offset == _bytes.Length;

    private byte ReadByte() => ReadBytes(1)[0];

    private int ReadInt32() => BinaryPrimitives.ReadInt32LittleEndian(ReadBytes(sizeof(int)));

    private uint ReadUInt32() => (uint)ReadInt32();

    private ReadOnlySpan<byte> ReadBytes(long count)
    {
        if (count > _bytes.Length - _offset)
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"the compiled map is truncated: unexpected end of data after {_bytes.Length} bytes"
            );
        }

        ReadOnlySpan<byte> taken = _bytes.Slice(_offset, (int)count);
        _offset += (int)count;
        return taken;
    }
}

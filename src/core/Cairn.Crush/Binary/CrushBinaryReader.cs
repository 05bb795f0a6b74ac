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
    private readonly List<StoredStraws> _strawsToValidate = [];

    /// <summary>Reads all sections in the order of the format, and returns the validated map.</summary>
    public CrushMap Read()
    {
        if (ReadUInt32() != CrushBinary.Magic)
        {
            throw new CrushException(ErrorCode.CrushMapInvalid, "not a compiled CRUSH map: bad magic number");
        }

        int bucketSlots = ReadCount(bytesEach: sizeof(uint), "buckets");
        int ruleSlots = ReadCount(bytesEach: sizeof(uint), "rules");
        ReadInt32(); // The number of devices is skipped, because it can be derived from their ids.

        List<CrushBucket> buckets = ReadBuckets(bucketSlots);
        List<CrushRule> rules = ReadRules(ruleSlots);
        ImmutableSortedDictionary<int, string> types = ReadNames("type");
        ImmutableSortedDictionary<int, string> itemNames = ReadNames("item");
        ImmutableSortedDictionary<int, string> ruleNames = ReadNames("rule");

        // Later Ceph releases appended the remaining sections, so the input may end before any of them.
        CrushTunables tunables = ReadTunables();
        ImmutableSortedDictionary<int, int> deviceClasses = ReadIdMap("device");
        ImmutableSortedDictionary<int, string> classes = ReadClassNames();
        ImmutableSortedDictionary<ShadowKey, int> shadows = ReadShadowBuckets();
        ImmutableSortedDictionary<int, CrushDevice> devices = CreateDevices(itemNames, deviceClasses, classes);
        ImmutableSortedDictionary<long, ChooseArgs> chooseArgs = ReadChooseArgs();

        // Type 0 is the device type. It is named "osd" if the input has no name for it.
        CrushMap map = new()
        {
            Tunables = tunables,
            Types = types.ContainsKey(0) ? types : types.Add(0, "osd"),
            Devices = devices,
            Buckets = NameBuckets(buckets, itemNames),
            Rules = NameRules(rules, ruleNames),
            Classes = classes,
            Shadows = shadows,
            ChooseArgs = chooseArgs,
        };

        ValidateStrawLengths(tunables);
        map.Validate();
        return map;
    }

    private static ImmutableSortedDictionary<int, CrushBucket> NameBuckets(
        List<CrushBucket> buckets,
        ImmutableSortedDictionary<int, string> names
    )
    {
        var named = ImmutableSortedDictionary.CreateBuilder<int, CrushBucket>();
        foreach (CrushBucket bucket in buckets)
        {
            string name = names.GetValueOrDefault(bucket.Id, $"bucket{-1 - bucket.Id}");
            named.Add(bucket.Id, bucket with { Name = name });
        }

        return named.ToImmutable();
    }

    private static ImmutableSortedDictionary<int, CrushRule> NameRules(
        List<CrushRule> rules,
        ImmutableSortedDictionary<int, string> names
    )
    {
        var named = ImmutableSortedDictionary.CreateBuilder<int, CrushRule>();
        foreach (CrushRule rule in rules)
        {
            string name = names.GetValueOrDefault(rule.Id, $"rule{rule.Id}");
            named.Add(rule.Id, rule with { Name = name });
        }

        return named.ToImmutable();
    }

    /// <summary>
    /// Reads the table of buckets. They have no names yet, because the names come later in the input.
    /// </summary>
    private List<CrushBucket> ReadBuckets(int slots)
    {
        List<CrushBucket> buckets = [];
        for (int slot = 0; slot < slots; slot++)
        {
            CrushBucket? bucket = ReadBucket(expectedId: -1 - slot);
            if (bucket is not null)
            {
                buckets.Add(bucket);
            }
        }

        return buckets;
    }

    /// <summary>Reads one slot of the table of buckets. Returns null if the slot is empty.</summary>
    private CrushBucket? ReadBucket(int expectedId)
    {
        // A slot starts with the algorithm, or with 0 if it is empty. The header repeats the algorithm.
        uint algorithm = ReadUInt32();
        if (algorithm == 0)
        {
            return null;
        }

        int id = ReadInt32();
        ushort type = ReadUInt16();
        byte repeatedAlgorithm = ReadByte();
        byte hash = ReadByte();
        ReadUInt32(); // The bucket's weight is skipped, because it is the sum of its items' weights.

        if (id != expectedId || algorithm != repeatedAlgorithm)
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"corrupt bucket header: expected id {expectedId} and algorithm {algorithm}, "
                    + $"found id {id} and algorithm {repeatedAlgorithm}"
            );
        }

        int size = ReadCount(bytesEach: sizeof(int), "items");
        int[] ids = ReadInt32Array(size);
        uint[] weights = ReadWeights(id, (BucketAlgorithm)algorithm, size);
        return new CrushBucket
        {
            Id = id,
            Name = "", // The names are in a later section of the input.
            Type = type,
            Algorithm = (BucketAlgorithm)algorithm,
            Hash = hash,
            Items = [.. ids.Zip(weights, (item, weight) => new CrushItem(item, weight))],
        };
    }

    /// <summary>Reads the weight of each item of a bucket, in the layout of the bucket's algorithm.</summary>
    private uint[] ReadWeights(int id, BucketAlgorithm algorithm, int size)
    {
        switch (algorithm)
        {
            case BucketAlgorithm.Uniform:
                uint commonWeight = ReadUInt32();
                return [.. Enumerable.Repeat(commonWeight, size)];
            case BucketAlgorithm.List:
                return ReadListWeights(id, size);
            case BucketAlgorithm.Tree:
                return ReadTreeWeights(id, size);
            case BucketAlgorithm.Straw:
                // The straw lengths can only be validated after the tunables have been read.
                (uint[] weights, uint[] lengths) = ReadPairs(size);
                _strawsToValidate.Add(new StoredStraws(id, weights, lengths));
                return weights;
            case BucketAlgorithm.Straw2:
                return ReadUInt32Array(size);
            default:
                throw new CrushException(
                    ErrorCode.CrushMapInvalid,
                    $"bucket {id} has unknown algorithm {(byte)algorithm}"
                );
        }
    }

    private uint[] ReadListWeights(int id, int size)
    {
        (uint[] weights, uint[] sums) = ReadPairs(size);

        uint[] expectedSums = CrushBinaryWriter.ComputeCumulativeWeights(weights);
        if (!sums.AsSpan().SequenceEqual(expectedSums))
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"the cumulative weights of list bucket {id} do not match its item weights"
            );
        }

        return weights;
    }

    /// <summary>
    /// Reads the node weights of a tree bucket, checks that they are consistent, and returns the weights of its items,
    /// which are the leaves.
    /// </summary>
    private uint[] ReadTreeWeights(int id, int size)
    {
        byte nodeCount = ReadByte();
        uint[] nodes = ReadUInt32Array(nodeCount);
        if (size > 0 && TreeBucketLayout.GetLeaf(size - 1) >= nodes.Length)
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"tree bucket {id} has {nodes.Length} node(s), too few for {size} item(s)"
            );
        }

        var weights = new uint[size];
        for (int i = 0; i < size; i++)
        {
            weights[i] = nodes[TreeBucketLayout.GetLeaf(i)];
        }

        // Each inner node must be the sum of the leaves below it. The item ids do not affect that.
        CrushItem[] items = [.. weights.Select(weight => new CrushItem(Id: 0, weight))];
        uint[] expectedNodes = TreeBucketLayout.ComputeWeights(items);
        if (!nodes.AsSpan().SequenceEqual(expectedNodes))
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"the node weights of tree bucket {id} do not match its item weights"
            );
        }

        return weights;
    }

    /// <summary>
    /// Rejects straw lengths that were not computed with the version given in the tunables. Recomputing them would move
    /// data.
    /// </summary>
    private readonly void ValidateStrawLengths(CrushTunables tunables)
    {
        int version = tunables.StrawCalcVersion;
        foreach (StoredStraws straws in _strawsToValidate)
        {
            uint[] expectedLengths = StrawLengthCalculator.Compute(version, straws.Weights);
            if (!straws.Lengths.AsSpan().SequenceEqual(expectedLengths))
            {
                throw new CrushException(
                    ErrorCode.CrushMapInvalid,
                    $"the straw lengths of bucket {straws.BucketId} do not match straw_calc_version {version}; "
                        + "recalculate them with 'ceph osd crush reweight-all'"
                );
            }
        }
    }

    /// <summary>Reads the table of rules. They have no names yet, because the names come later in the input.</summary>
    private List<CrushRule> ReadRules(int slots)
    {
        List<CrushRule> rules = [];
        for (int id = 0; id < slots; id++)
        {
            bool isPresent = ReadUInt32() != 0;
            if (isPresent)
            {
                rules.Add(ReadRule(id));
            }
        }

        return rules;
    }

    private CrushRule ReadRule(int id)
    {
        int stepCount = ReadCount(bytesEach: 3 * sizeof(int), "steps");
        ReadByte(); // The ruleset is skipped, because it equals the rule id since Ceph 12.
        byte type = ReadByte();
        byte minSize = ReadByte();
        byte maxSize = ReadByte();

        var steps = ImmutableArray.CreateBuilder<CrushStep>(stepCount);
        for (int i = 0; i < stepCount; i++)
        {
            var op = (CrushOp)ReadInt32();
            int arg1 = ReadInt32();
            int arg2 = ReadInt32();
            steps.Add(new CrushStep(op, arg1, arg2));
        }

        return new CrushRule
        {
            Id = id,
            Name = "", // The names are in a later section of the input.
            Type = (CrushRuleType)type,
            MinSize = minSize,
            MaxSize = maxSize,
            Steps = steps.MoveToImmutable(),
        };
    }

    /// <summary>Reads the tunables. If the input ends early, the remaining ones keep their legacy values.</summary>
    private CrushTunables ReadTunables()
    {
        CrushTunables tunables = CrushTunables.Legacy;
        if (!AtEnd)
        {
            tunables = tunables with
            {
                ChooseLocalTries = ReadInt32(),
                ChooseLocalFallbackTries = ReadInt32(),
                ChooseTotalTries = ReadInt32(),
            };
        }

        if (!AtEnd)
        {
            tunables = tunables with { ChooseLeafDescendOnce = ReadInt32() };
        }

        if (!AtEnd)
        {
            tunables = tunables with { ChooseLeafVaryR = ReadByte() };
        }

        if (!AtEnd)
        {
            tunables = tunables with { StrawCalcVersion = ReadByte() };
        }

        if (!AtEnd)
        {
            tunables = tunables with { AllowedBucketAlgorithms = ReadInt32() };
        }

        if (!AtEnd)
        {
            tunables = tunables with { ChooseLeafStable = ReadByte() };
        }

        return tunables;
    }

    private ImmutableSortedDictionary<int, string> ReadClassNames()
    {
        if (AtEnd)
        {
            return ImmutableSortedDictionary<int, string>.Empty;
        }

        return ReadNames("class");
    }

    /// <summary>Creates a device for each item name whose id is not negative.</summary>
    private static ImmutableSortedDictionary<int, CrushDevice> CreateDevices(
        ImmutableSortedDictionary<int, string> names,
        ImmutableSortedDictionary<int, int> deviceClasses,
        ImmutableSortedDictionary<int, string> classes
    )
    {
        var devices = ImmutableSortedDictionary.CreateBuilder<int, CrushDevice>();
        foreach ((int id, string name) in names.Where(n => n.Key >= 0))
        {
            string? deviceClass = null;
            if (deviceClasses.TryGetValue(id, out int classId))
            {
                deviceClass = classes.GetValueOrDefault(classId)
                    ?? throw new CrushException(
                        ErrorCode.CrushMapInvalid,
                        $"device {id} refers to device class id {classId}, which is not defined"
                    );
            }

            devices.Add(id, new CrushDevice(id, name, deviceClass));
        }

        return devices.ToImmutable();
    }

    private ImmutableSortedDictionary<ShadowKey, int> ReadShadowBuckets()
    {
        var shadows = ImmutableSortedDictionary.CreateBuilder<ShadowKey, int>();
        int count = ReadOptionalCount(2 * sizeof(int), "shadow trees");
        for (int i = 0; i < count; i++)
        {
            int bucket = ReadInt32();
            ImmutableSortedDictionary<int, int> shadowsByClass = ReadIdMap("shadow");
            foreach ((int deviceClass, int shadow) in shadowsByClass)
            {
                shadows[new ShadowKey(bucket, deviceClass)] = shadow;
            }
        }

        return shadows.ToImmutable();
    }

    private ImmutableSortedDictionary<long, ChooseArgs> ReadChooseArgs()
    {
        var sets = ImmutableSortedDictionary.CreateBuilder<long, ChooseArgs>();
        int count = ReadOptionalCount(sizeof(long) + sizeof(int), "weight sets");
        for (int i = 0; i < count; i++)
        {
            long id = ReadInt64();
            sets[id] = ReadWeightSet();
        }

        return sets.ToImmutable();
    }

    private ChooseArgs ReadWeightSet()
    {
        var buckets = ImmutableSortedDictionary.CreateBuilder<int, ChooseArg>();
        int count = ReadCount(3 * sizeof(int), "weight set buckets");
        for (int i = 0; i < count; i++)
        {
            int slot = ReadInt32();
            ChooseArg arg = ReadChooseArg();
            if (!arg.IsEmpty)
            {
                buckets[-1 - slot] = arg;
            }
        }

        return new ChooseArgs(buckets.ToImmutable());
    }

    private ChooseArg ReadChooseArg()
    {
        var weightSet = ImmutableArray.CreateBuilder<ImmutableArray<uint>>();
        int positionCount = ReadCount(sizeof(int), "positions");
        for (int position = 0; position < positionCount; position++)
        {
            int weightCount = ReadCount(sizeof(uint), "weights");
            uint[] weights = ReadUInt32Array(weightCount);
            weightSet.Add([.. weights]);
        }

        int idCount = ReadCount(sizeof(int), "ids");
        int[] ids = ReadInt32Array(idCount);
        return new ChooseArg { WeightSet = weightSet.ToImmutable(), Ids = [.. ids] };
    }

    private ImmutableSortedDictionary<int, string> ReadNames(string what)
    {
        var names = ImmutableSortedDictionary.CreateBuilder<int, string>();
        int count = ReadCount(2 * sizeof(int), $"{what} names");
        for (int i = 0; i < count; i++)
        {
            int id = ReadInt32();
            int length = ReadCount(sizeof(byte), $"bytes of a {what} name");
            names[id] = Encoding.UTF8.GetString(ReadBytes(length));
        }

        return names.ToImmutable();
    }

    private ImmutableSortedDictionary<int, int> ReadIdMap(string what)
    {
        var idMap = ImmutableSortedDictionary.CreateBuilder<int, int>();
        int count = ReadOptionalCount(2 * sizeof(int), $"{what} classes");
        for (int i = 0; i < count; i++)
        {
            int id = ReadInt32();
            idMap[id] = ReadInt32();
        }

        return idMap.ToImmutable();
    }

    /// <summary>Reads two arrays of equal length whose elements alternate in the input.</summary>
    private (uint[] First, uint[] Second) ReadPairs(int count)
    {
        uint[] interleaved = ReadUInt32Array(2 * (long)count);

        var first = new uint[count];
        var second = new uint[count];
        for (int i = 0; i < count; i++)
        {
            first[i] = interleaved[2 * i];
            second[i] = interleaved[(2 * i) + 1];
        }

        return (first, second);
    }

    private int[] ReadInt32Array(int count)
    {
        var values = new int[count];
        for (int i = 0; i < count; i++)
        {
            values[i] = ReadInt32();
        }

        return values;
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
        if ((long)count * bytesEach > _bytes.Length - _offset)
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"the compiled map is truncated: expected {count} {what}"
            );
        }

        return (int)count;
    }

    /// <summary>Like <see cref="ReadCount"/>, but returns 0 at the end of the input.</summary>
    private int ReadOptionalCount(int bytesEach, string what) => AtEnd ? 0 : ReadCount(bytesEach, what);

    private readonly bool AtEnd => _offset == _bytes.Length;

    private byte ReadByte() => ReadBytes(1)[0];

    private ushort ReadUInt16() => BinaryPrimitives.ReadUInt16LittleEndian(ReadBytes(sizeof(ushort)));

    private long ReadInt64() => BinaryPrimitives.ReadInt64LittleEndian(ReadBytes(sizeof(long)));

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

    /// <summary>The item weights and straw lengths of a straw bucket, as they appear in the input.</summary>
    private readonly record struct StoredStraws(int BucketId, uint[] Weights, uint[] Lengths);
}

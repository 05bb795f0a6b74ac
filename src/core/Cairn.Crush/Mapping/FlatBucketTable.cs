namespace Cairn.Crush.Mapping;

/// <summary>
/// Holds the buckets of a map in flat arrays, and picks an item from a bucket by the bucket's algorithm.
/// </summary>
/// <remarks>It is a struct so that the mapper reaches the arrays without following another reference.</remarks>
internal readonly struct FlatBucketTable
{
    /// <summary>The bucket id of each node, in ascending order.</summary>
    private readonly int[] _nodeIds;

    /// <summary>The running sum of the weights for a list bucket, or the straw lengths for a straw bucket.</summary>
    private readonly uint[] _extra;
    private readonly uint[] _treeWeights;

    public FlatBucketTable(CrushMap map)
    {
        int itemCount = map.Buckets.Values.Sum(b => b.Items.Length);
        Nodes = new CrushNode[map.Buckets.Count];
        _nodeIds = [.. map.Buckets.Keys];
        Items = new int[itemCount];
        Weights = new uint[itemCount];
        Children = new int[itemCount];
        _extra = new uint[itemCount];
        _treeWeights = [];
        var trees = new List<uint>();
        int index = 0;
        int offset = 0;
        foreach (CrushBucket bucket in map.Buckets.Values)
        {
            AddNode(bucket, index++, offset, trees, map.Tunables);
            offset += bucket.Items.Length;
        }

        _treeWeights = [.. trees];
    }

    public CrushNode[] Nodes { get; }

    public int[] Items { get; }

    /// <summary>The node of each item, or -1 if the item is a device.</summary>
    public int[] Children { get; }

    public uint[] Weights { get; }

    /// <summary>Returns the node of a bucket, or -1 for a device or an unknown id.</summary>
    public int FindNode(int item) => item >= 0 ? -1 : Math.Max(-1, Array.BinarySearch(_nodeIds, item));

    /// <summary>
    /// Picks an item of a bucket for input x and attempt r, and returns its index in the flat arrays.
    /// </summary>
    public int Choose(in CrushNode node, uint x, int r, ChooseArgsTable? args, int position) =>
        node.Algorithm switch
        {
            _ when node.Hash != 0 => ChooseWithZeroHash(node, r, args, position),
            BucketAlgorithm.Straw2 when args is null => ChooseStraw2(node, x, r, Items, Weights),
            BucketAlgorithm.Straw2 => ChooseStraw2(node, x, r, args.Ids, args.GetWeights(position)),
            BucketAlgorithm.Straw => ChooseStraw(node, x, r),
            BucketAlgorithm.List => ChooseList(node, x, r),
            BucketAlgorithm.Tree => ChooseTree(node, x, r),
            BucketAlgorithm.Uniform => ChooseByPermutation(node, x, r),
            _ => node.Offset,
        };

    public int ChooseStraw2(in CrushNode node, uint x, int r, int[] hashIds, uint[] hashWeights)
    {
        ReadOnlySpan<int> ids = hashIds.AsSpan(node.Offset, node.Size);
        ReadOnlySpan<uint> weights = hashWeights.AsSpan(node.Offset, node.Size);
        ReadOnlySpan<long> ln = CrushLn.NegativeTable;
        int best = 0;
        long highest = long.MinValue;
        for (int i = 0; i < ids.Length; i++)
        {
            uint weight = weights[i];
            if (weight == 0)
            {
                continue; // A zero weight never wins. If all weights are zero, the first item is chosen.
            }

            long draw = ln[(int)(CrushHash.Hash(x, (uint)ids[i], (uint)r) & 0xffff)] / weight;
            if (draw > highest)
            {
                highest = draw;
                best = i;
            }
        }

        return node.Offset + best;
    }

    private int ChooseStraw(in CrushNode node, uint x, int r)
    {
        ReadOnlySpan<int> ids = Items.AsSpan(node.Offset, node.Size);
        ReadOnlySpan<uint> straws = _extra.AsSpan(node.Offset, node.Size);
        int best = 0;
        ulong longest = 0;
        for (int i = 0; i < ids.Length; i++)
        {
            ulong draw = (ulong)(CrushHash.Hash(x, (uint)ids[i], (uint)r) & 0xffff) * straws[i];
            if (draw > longest)
            {
                longest = draw;
                best = i;
            }
        }

        return node.Offset + best;
    }

    private int ChooseList(in CrushNode node, uint x, int r)
    {
        for (int i = node.Offset + node.Size - 1; i >= node.Offset; i--)
        {
            ulong draw = CrushHash.Hash(x, (uint)Items[i], (uint)r, (uint)node.Id) & 0xffff;
            if ((draw * _extra[i]) >> 16 < Weights[i])
            {
                return i;
            }
        }

        return node.Offset;
    }

    private int ChooseTree(in CrushNode node, uint x, int r)
    {
        ReadOnlySpan<uint> weights = _treeWeights.AsSpan(node.TreeOffset, node.TreeSize);
        int at = weights.Length >> 1;
        while (!TreeBucketLayout.IsLeaf(at))
        {
            ulong draw = ((ulong)CrushHash.Hash(x, (uint)at, (uint)r, (uint)node.Id) * weights[at]) >> 32;
            int left = TreeBucketLayout.GetLeft(at);
            int right = TreeBucketLayout.GetRight(at);

            // If all weights are zero, there may be no item on the right.
            at = draw < weights[left] || weights[right] == 0 ? left : right;
        }

        return node.Offset + TreeBucketLayout.GetItemIndex(at);
    }

    /// <summary>Picks item r (modulo the size) of a permutation that depends on x and the bucket.</summary>
    /// <remarks>
    /// The permutation is the Fisher-Yates shuffle whose step p swaps item p with one at or after it. Instead of
    /// shuffling an array, this traces the requested position back through the steps to its item's original position,
    /// which needs no memory and no state between calls.
    /// </remarks>
    public int ChooseByPermutation(in CrushNode node, uint x, int r)
    {
        int size = node.Size;
        int wanted = (int)((uint)r % (uint)size);
        int at = wanted + GetSwapOffset(wanted, node.Id);
        for (int step = wanted - 1; step >= 0; step--)
        {
            if (step + GetSwapOffset(step, node.Id) == at)
            {
                at = step;
            }
        }

        return node.Offset + at;

        int GetSwapOffset(int step, int bucket) =>
            step < size - 1 ? (int)(CrushHash.Hash(x, (uint)bucket, (uint)step) % (uint)(size - step)) : 0;
    }

    /// <summary>Picks as if every hash were 0, which is what an unknown hash function gives.</summary>
    private int ChooseWithZeroHash(in CrushNode node, int r, ChooseArgsTable? args, int position)
    {
        switch (node.Algorithm)
        {
            case BucketAlgorithm.Straw2:
                // All draws are equal, so the heaviest item wins. Among equal weights the first one does.
                ReadOnlySpan<uint> weights = (args?.GetWeights(position) ?? Weights).AsSpan(node.Offset, node.Size);
                int best = 0;
                long highest = long.MinValue;
                for (int i = 0; i < weights.Length; i++)
                {
                    if (weights[i] > 0 && CrushLn.NegativeTable[0] / weights[i] is var draw && draw > highest)
                    {
                        (highest, best) = (draw, i);
                    }
                }

                return node.Offset + best;
            case BucketAlgorithm.List:
                int last = Weights.AsSpan(node.Offset, node.Size).LastIndexOfAnyExcept(0u);
                return node.Offset + Math.Max(0, last);
            case BucketAlgorithm.Tree:
                ReadOnlySpan<uint> tree = _treeWeights.AsSpan(node.TreeOffset, node.TreeSize);
                int at = tree.Length >> 1;
                while (!TreeBucketLayout.IsLeaf(at))
                {
                    at =
                        tree[TreeBucketLayout.GetLeft(at)] > 0 || tree[TreeBucketLayout.GetRight(at)] == 0
                            ? TreeBucketLayout.GetLeft(at)
                            : TreeBucketLayout.GetRight(at);
                }

                return node.Offset + TreeBucketLayout.GetItemIndex(at);
            case BucketAlgorithm.Uniform:
                return node.Offset + (int)((uint)r % (uint)node.Size);
            default:
                return node.Offset;
        }
    }

    private void AddNode(CrushBucket bucket, int index, int offset, List<uint> trees, CrushTunables tunables)
    {
        uint[] treeWeights =
            bucket.Algorithm == BucketAlgorithm.Tree ? TreeBucketLayout.ComputeWeights(bucket.Items.AsSpan()) : [];
        Nodes[index] = new CrushNode
        {
            Id = bucket.Id,
            Offset = offset,
            Size = bucket.Items.Length,
            Type = bucket.Type,
            Algorithm = bucket.Algorithm,
            Hash = bucket.Hash,
            TreeOffset = trees.Count,
            TreeSize = treeWeights.Length,
        };
        trees.AddRange(treeWeights);
        uint sum = 0;
        for (int i = 0; i < bucket.Items.Length; i++)
        {
            (Items[offset + i], Weights[offset + i]) = (bucket.Items[i].Id, bucket.Items[i].Weight);
            Children[offset + i] = FindNode(bucket.Items[i].Id);
            sum += bucket.Items[i].Weight;
            _extra[offset + i] = sum;
        }

        if (bucket.Algorithm == BucketAlgorithm.Straw)
        {
            StrawLengthCalculator
                .Compute(tunables.StrawCalcVersion, Weights.AsSpan(offset, bucket.Items.Length))
                .CopyTo(_extra.AsSpan(offset));
        }
    }
}

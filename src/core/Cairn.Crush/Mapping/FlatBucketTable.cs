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
    private readonly uint[] _cumulativeWeightsOrStraws;

    /// <summary>The node weights of all tree buckets, concatenated.</summary>
    private readonly uint[] _treeWeights;

    /// <summary>Creates a node for each bucket, and concatenates the items of all buckets in the flat arrays.</summary>
    public FlatBucketTable(CrushMap map)
    {
        // The four arrays of this length are parallel. StoreItems fills each bucket's range of them.
        int itemCount = map.Buckets.Values.Sum(b => b.Items.Length);
        Nodes = new CrushNode[map.Buckets.Count];
        _nodeIds = [.. map.Buckets.Keys];
        Items = new int[itemCount];
        Weights = new uint[itemCount];
        Children = new int[itemCount];
        _cumulativeWeightsOrStraws = new uint[itemCount];

        // The real array is assigned after the loop, in which CreateNode collects the weights of each tree bucket.
        _treeWeights = [];

        var treeWeights = new List<uint>();
        int nodeIndex = 0;
        int itemOffset = 0;
        foreach (CrushBucket bucket in map.Buckets.Values)
        {
            Nodes[nodeIndex] = CreateNode(bucket, itemOffset, treeWeights);
            StoreItems(bucket, itemOffset, map.Tunables);
            nodeIndex++;
            itemOffset += bucket.Items.Length;
        }

        _treeWeights = [.. treeWeights];
    }

    /// <summary>
    /// The buckets. The mapper refers to a bucket by its index in this array, which is called its node.
    /// </summary>
    public CrushNode[] Nodes { get; }

    /// <summary>The ids of the items of all buckets, concatenated.</summary>
    public int[] Items { get; }

    /// <summary>The node of each item, or -1 if the item is a device.</summary>
    public int[] Children { get; }

    public uint[] Weights { get; }

    /// <summary>Returns the node of a bucket, or -1 for a device or an unknown id.</summary>
    public int FindNode(int item)
    {
        if (item >= 0)
        {
            return -1;
        }

        int node = Array.BinarySearch(_nodeIds, item);
        return node >= 0 ? node : -1;
    }

    /// <summary>Returns the bucket type of a node, or the device type (0) for the node -1.</summary>
    public int GetNodeType(int node) => node >= 0 ? Nodes[node].Type : 0;

    /// <summary>
    /// Picks an item of a bucket for input x and attempt r, and returns its index in the flat arrays.
    /// </summary>
    public int Choose(in CrushNode node, uint x, int r, ChooseArgsTable? args, int position)
    {
        if (node.Hash != 0)
        {
            return ChooseWithZeroHash(node, r, args, position);
        }

        return node.Algorithm switch
        {
            BucketAlgorithm.Straw2 => ChooseStraw2(node, x, r, args?.Ids ?? Items, GetStraw2Weights(args, position)),
            BucketAlgorithm.Straw => ChooseStraw(node, x, r),
            BucketAlgorithm.List => ChooseList(node, x, r),
            BucketAlgorithm.Tree => ChooseTree(node, x, r),
            BucketAlgorithm.Uniform => ChooseByPermutation(node, x, r),
            _ => node.Offset,
        };
    }

    private uint[] GetStraw2Weights(ChooseArgsTable? args, int position) => args?.GetWeights(position) ?? Weights;

    /// <summary>
    /// Picks the item with the highest draw for input x and attempt r, and returns its index in the flat arrays. A draw
    /// is the logarithm of a random fraction, which is negative, divided by the item's weight, so heavier items draw
    /// closer to zero.
    /// </summary>
    public int ChooseStraw2(in CrushNode node, uint x, int r, int[] hashIds, uint[] hashWeights)
    {
        ReadOnlySpan<int> ids = hashIds.AsSpan(node.Offset, node.Size);
        ReadOnlySpan<uint> weights = hashWeights.AsSpan(node.Offset, node.Size);
        ReadOnlySpan<long> logarithms = CrushLn.NegativeTable;

        int bestIndex = 0;
        long highestDraw = long.MinValue;
        for (int i = 0; i < ids.Length; i++)
        {
            uint weight = weights[i];
            if (weight == 0)
            {
                // A zero weight never wins. If all weights are zero, the first item is chosen.
                continue;
            }

            uint hash = CrushHash.Hash(x, (uint)ids[i], (uint)r) & CrushHash.DrawMask;
            long draw = logarithms[(int)hash] / weight;
            if (draw > highestDraw)
            {
                highestDraw = draw;
                bestIndex = i;
            }
        }

        return node.Offset + bestIndex;
    }

    /// <summary>Picks the item with the longest draw, which is a hash multiplied by the item's straw length.</summary>
    private int ChooseStraw(in CrushNode node, uint x, int r)
    {
        ReadOnlySpan<int> ids = Items.AsSpan(node.Offset, node.Size);
        ReadOnlySpan<uint> straws = _cumulativeWeightsOrStraws.AsSpan(node.Offset, node.Size);

        int best = 0;
        ulong longest = 0;
        for (int i = 0; i < ids.Length; i++)
        {
            uint hash = CrushHash.Hash(x, (uint)ids[i], (uint)r) & CrushHash.DrawMask;
            ulong draw = (ulong)hash * straws[i];
            if (draw > longest)
            {
                longest = draw;
                best = i;
            }
        }

        return node.Offset + best;
    }

    /// <summary>
    /// Walks from the last item to the first. An item is picked with the probability of its share of the weight of all
    /// items up to it.
    /// </summary>
    private int ChooseList(in CrushNode node, uint x, int r)
    {
        for (int i = node.Offset + node.Size - 1; i >= node.Offset; i--)
        {
            uint hash = CrushHash.Hash(x, (uint)Items[i], (uint)r, (uint)node.Id) & CrushHash.DrawMask;
            uint cumulativeWeight = _cumulativeWeightsOrStraws[i];
            ulong draw = ((ulong)hash * cumulativeWeight) >> 16;
            if (draw < Weights[i])
            {
                return i;
            }
        }

        return node.Offset;
    }

    /// <summary>
    /// Descends from the root of the tree, and takes each branch with the probability of its share of the weight.
    /// </summary>
    private int ChooseTree(in CrushNode node, uint x, int r)
    {
        ReadOnlySpan<uint> weights = _treeWeights.AsSpan(node.TreeOffset, node.TreeSize);
        int current = TreeBucketLayout.GetRoot(weights.Length);
        while (!TreeBucketLayout.IsLeaf(current))
        {
            uint hash = CrushHash.Hash(x, (uint)current, (uint)r, (uint)node.Id);
            ulong draw = ((ulong)hash * weights[current]) >> 32;
            current = ChooseBranch(weights, current, draw);
        }

        return node.Offset + TreeBucketLayout.GetItemIndex(current);
    }

    /// <summary>Returns the child of a tree node into whose weight the draw falls.</summary>
    private static int ChooseBranch(ReadOnlySpan<uint> weights, int parent, ulong draw)
    {
        int left = TreeBucketLayout.GetLeft(parent);
        int right = TreeBucketLayout.GetRight(parent);

        // If all weights are zero, there may be no item on the right.
        bool goesLeft = draw < weights[left] || weights[right] == 0;
        return goesLeft ? left : right;
    }

    /// <summary>Picks item r (modulo the size) of a permutation that depends on x and the bucket.</summary>
    /// <remarks>
    /// The permutation is the Fisher-Yates shuffle whose step p swaps item p with one at or after it. Instead of
    /// shuffling an array, this traces the requested position back through the steps to its item's original position,
    /// which needs no memory and no state between calls.
    /// </remarks>
    public int ChooseByPermutation(in CrushNode node, uint x, int r)
    {
        int wanted = (int)((uint)r % (uint)node.Size);
        int position = GetSwapTarget(node, x, wanted);
        for (int step = wanted - 1; step >= 0; step--)
        {
            if (GetSwapTarget(node, x, step) == position)
            {
                position = step;
            }
        }

        return node.Offset + position;
    }

    /// <summary>Returns the position with which a step of the shuffle swaps its own position.</summary>
    private static int GetSwapTarget(in CrushNode node, uint x, int step)
    {
        if (step >= node.Size - 1)
        {
            return step;
        }

        uint hash = CrushHash.Hash(x, (uint)node.Id, (uint)step);
        uint candidates = (uint)(node.Size - step);
        return step + (int)(hash % candidates);
    }

    /// <summary>Picks as if every hash were 0, which is what an unknown hash function gives.</summary>
    private int ChooseWithZeroHash(in CrushNode node, int r, ChooseArgsTable? args, int position)
    {
        switch (node.Algorithm)
        {
            case BucketAlgorithm.Straw2:
                return ChooseStraw2WithZeroHash(node, GetStraw2Weights(args, position));
            case BucketAlgorithm.List:
                int lastWithWeight = Weights.AsSpan(node.Offset, node.Size).LastIndexOfAnyExcept(0u);
                return node.Offset + Math.Max(0, lastWithWeight);
            case BucketAlgorithm.Tree:
                return ChooseTreeWithZeroHash(node);
            case BucketAlgorithm.Uniform:
                return node.Offset + (int)((uint)r % (uint)node.Size);
            default:
                return node.Offset;
        }
    }

    /// <summary>
    /// Picks an item from a bucket whose hash function is unknown, which makes every hash 0, and returns its index in
    /// the flat arrays. The straw2 algorithm picks the highest log(hash) / weight. That logarithm is negative and the
    /// same for all items here, so the heaviest item wins, or the first among equal draws.
    /// </summary>
    private static int ChooseStraw2WithZeroHash(in CrushNode node, uint[] allWeights)
    {
        ReadOnlySpan<uint> weights = allWeights.AsSpan(node.Offset, node.Size);

        int bestIndex = 0;
        long highestDraw = long.MinValue;
        for (int i = 0; i < weights.Length; i++)
        {
            if (weights[i] == 0)
            {
                continue;
            }

            long draw = CrushLn.NegativeTable[0] / weights[i];
            if (draw > highestDraw)
            {
                highestDraw = draw;
                bestIndex = i;
            }
        }

        return node.Offset + bestIndex;
    }

    private int ChooseTreeWithZeroHash(in CrushNode node)
    {
        ReadOnlySpan<uint> weights = _treeWeights.AsSpan(node.TreeOffset, node.TreeSize);
        int current = TreeBucketLayout.GetRoot(weights.Length);
        while (!TreeBucketLayout.IsLeaf(current))
        {
            current = ChooseBranch(weights, current, draw: 0);
        }

        return node.Offset + TreeBucketLayout.GetItemIndex(current);
    }

    /// <summary>
    /// Creates the node of a bucket. For a tree bucket, it also appends the weights of the tree to the list.
    /// </summary>
    private static CrushNode CreateNode(CrushBucket bucket, int offset, List<uint> treeWeights)
    {
        int treeOffset = treeWeights.Count;
        if (bucket.Algorithm == BucketAlgorithm.Tree)
        {
            treeWeights.AddRange(TreeBucketLayout.ComputeWeights(bucket.Items.AsSpan()));
        }

        return new CrushNode
        {
            Id = bucket.Id,
            Offset = offset,
            Size = bucket.Items.Length,
            Type = bucket.Type,
            Algorithm = bucket.Algorithm,
            Hash = bucket.Hash,
            TreeOffset = treeOffset,
            TreeSize = treeWeights.Count - treeOffset,
        };
    }

    /// <summary>Stores the items of a bucket in the flat arrays, starting at the offset.</summary>
    private void StoreItems(CrushBucket bucket, int offset, CrushTunables tunables)
    {
        uint cumulativeWeight = 0;
        for (int i = 0; i < bucket.Items.Length; i++)
        {
            CrushItem item = bucket.Items[i];
            cumulativeWeight += item.Weight;

            Items[offset + i] = item.Id;
            Weights[offset + i] = item.Weight;
            Children[offset + i] = FindNode(item.Id);
            _cumulativeWeightsOrStraws[offset + i] = cumulativeWeight;
        }

        // Only list buckets use the cumulative weights. A straw bucket keeps its straw lengths in their place.
        if (bucket.Algorithm == BucketAlgorithm.Straw)
        {
            ReadOnlySpan<uint> weights = Weights.AsSpan(offset, bucket.Items.Length);
            uint[] strawLengths = StrawLengthCalculator.Compute(tunables.StrawCalcVersion, weights);
            strawLengths.CopyTo(_cumulativeWeightsOrStraws.AsSpan(offset));
        }
    }
}

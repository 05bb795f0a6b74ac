using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>Creates and edits the weight sets of a <see cref="CrushEditor"/>'s map.</summary>
/// <remarks>
/// The internal methods keep the sets in step with each edit of the hierarchy. Such an edit resets the item's weight in
/// a set to its CRUSH weight. Source: Ceph documentation, "CRUSH maps", "Weight sets".
/// </remarks>
public sealed class WeightSetEditor
{
    private readonly MutableCrushMap _draft;

    internal WeightSetEditor(MutableCrushMap draft) => _draft = draft;

    /// <summary>
    /// Creates a weight set that is initialized with the hierarchy's weights, like <c>osd crush weight-set create</c>
    /// and <c>create-compat</c>.
    /// </summary>
    /// <param name="id">A pool id, or <see cref="ChooseArgs.DefaultSet"/>.</param>
    /// <param name="positions">
    /// How many positions of a result get their own weights. With 1, all positions share one weight.
    /// </param>
    /// <returns>False if the set already exists, in which case it is not changed.</returns>
    public bool Create(long id, int positions)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(positions, 1);
        if (_draft.ChooseArgs.ContainsKey(id))
        {
            return false;
        }

        var args = _draft.Buckets.Values.ToImmutableSortedDictionary(
            bucket => bucket.Id,
            bucket => CreateFromBucketWeights(bucket, positions)
        );
        _draft.ChooseArgs = _draft.ChooseArgs.Add(id, new ChooseArgs(args));
        return true;
    }

    /// <summary>Removes a weight set, like <c>osd crush weight-set rm</c> and <c>rm-compat</c>.</summary>
    /// <returns>False if the set does not exist.</returns>
    public bool Remove(long id)
    {
        if (!_draft.ChooseArgs.ContainsKey(id))
        {
            return false;
        }

        _draft.ChooseArgs = _draft.ChooseArgs.Remove(id);
        return true;
    }

    /// <summary>
    /// Sets the weight of an item in the weight set <paramref name="id"/>, and updates its ancestors there. A weight
    /// set is a table of alternative weights, which may differ for each position (first replica, second, and so on).
    /// The hierarchy's own weights do not change.
    /// </summary>
    /// <param name="weights">One 16.16 weight for each position of the set.</param>
    /// <exception cref="CrushException">
    /// The set or item does not exist, the number of weights is wrong, or a total would not fit in 32 bits.
    /// </exception>
    public void Reweight(long id, string item, IReadOnlyList<uint> weights)
    {
        if (!_draft.ChooseArgs.TryGetValue(id, out ChooseArgs? set))
        {
            throw new CrushException(ErrorCode.WeightSetNotFound, "the weight set does not exist; create it first");
        }

        // A set that has no weights yet counts as having one position.
        int positions = Math.Max(1, GetPositionCount(set));
        if (weights.Count != positions)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"the weight set has {positions} position(s), but {weights.Count} weight(s) were given"
            );
        }

        int itemId = _draft.GetItemId(item);
        if (_draft.Tree.GetParents(itemId).IsEmpty)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"cannot set the weight of '{item}' in a weight set: it is not in any bucket"
            );
        }

        SetAndPropagateWeights(id, itemId, weights);

        // The shadow trees are per-class copies of the hierarchy, whose weights derive from the ones just changed.
        _draft.RebuildShadowTrees();
    }

    /// <summary>Gives a new bucket an entry in each weight set that has weights.</summary>
    internal void AddBucket(int bucket)
    {
        foreach ((long setId, ChooseArgs set) in _draft.ChooseArgs)
        {
            int positions = GetPositionCount(set);
            if (positions > 0)
            {
                ChooseArg arg = CreateFromBucketWeights(_draft.Buckets[bucket], positions);
                SetChooseArg(setId, bucket, arg);
            }
        }
    }

    internal void RemoveBucket(int bucket)
    {
        foreach ((long setId, ChooseArgs set) in _draft.ChooseArgs)
        {
            _draft.ChooseArgs = _draft.ChooseArgs.SetItem(setId, set with { Buckets = set.Buckets.Remove(bucket) });
        }
    }

    /// <summary>Appends an item with weight 0 to the bucket's entry in each weight set.</summary>
    internal void AddItem(int bucket, int item)
    {
        foreach ((long setId, ChooseArgs set) in _draft.ChooseArgs)
        {
            if (!set.Buckets.TryGetValue(bucket, out ChooseArg? arg))
            {
                continue;
            }

            var updated = new ChooseArg
            {
                WeightSet = [.. arg.WeightSet.Select(weights => weights.Add(0u))],
                Ids = arg.Ids.IsEmpty ? arg.Ids : arg.Ids.Add(item),
            };
            SetChooseArg(setId, bucket, updated);
        }
    }

    /// <summary>Removes the item at an index from the bucket's entry in each weight set.</summary>
    internal void RemoveItem(int bucket, int index)
    {
        foreach ((long setId, ChooseArgs set) in _draft.ChooseArgs)
        {
            if (!set.Buckets.TryGetValue(bucket, out ChooseArg? arg))
            {
                continue;
            }

            var updated = new ChooseArg
            {
                WeightSet = [.. arg.WeightSet.Select(weights => weights.RemoveAt(index))],
                Ids = arg.Ids.IsEmpty ? arg.Ids : arg.Ids.RemoveAt(index),
            };
            SetChooseArg(setId, bucket, updated);
        }
    }

    /// <summary>
    /// Updates an item in every weight set that has an entry for its bucket, after its CRUSH weight has changed.
    /// </summary>
    internal void SetWeight(int bucket, int item, uint weight)
    {
        int index = _draft.Buckets[bucket].IndexOf(item);
        foreach ((long setId, ChooseArgs set) in _draft.ChooseArgs)
        {
            if (set.Buckets.TryGetValue(bucket, out ChooseArg? entry))
            {
                SetChooseArg(setId, bucket, WithResetWeight(set, entry, index, item, crushWeight: weight));
            }
        }
    }

    /// <summary>
    /// Returns a bucket's entry with the item at an index reset at each replica position. An item that has weights of
    /// its own in the set (a child bucket) gets their total. Any other item gets its CRUSH weight.
    /// </summary>
    private static ChooseArg WithResetWeight(ChooseArgs set, ChooseArg entry, int index, int item, uint crushWeight)
    {
        var weightsByPosition = ImmutableArray.CreateBuilder<ImmutableArray<uint>>();
        for (int position = 0; position < entry.WeightSet.Length; position++)
        {
            uint weight = FindTotalWeight(set, item, position) ?? crushWeight;
            weightsByPosition.Add(entry.WeightSet[position].SetItem(index, weight));
        }

        return entry with
        {
            WeightSet = weightsByPosition.ToImmutable(),
        };
    }

    /// <summary>
    /// Sets an item's weights in one weight set (a table of alternative weights, with one list per replica position).
    /// It updates the entry of each parent bucket, and then recurses up the hierarchy with the parent's new totals.
    /// </summary>
    private void SetAndPropagateWeights(long setId, int item, IReadOnlyList<uint> itemWeights)
    {
        foreach (int parent in _draft.Tree.GetParents(item))
        {
            CrushBucket bucket = _draft.Buckets[parent];
            ChooseArg arg = _draft.ChooseArgs[setId].Buckets.GetValueOrDefault(parent) ?? new ChooseArg();

            List<ImmutableArray<uint>> weightSet = ReplaceItemWeights(bucket, arg, item, itemWeights);

            SetChooseArg(setId, parent, arg with { WeightSet = [.. weightSet] });

            // The parent's new totals are its weights in the buckets above it.
            uint[] totals = [.. weightSet.Select(weights => SumChecked(bucket, weights))];
            SetAndPropagateWeights(setId, parent, totals);
        }
    }

    /// <summary>Returns a bucket's list of weights for each position, with the weight of one item replaced.</summary>
    private static List<ImmutableArray<uint>> ReplaceItemWeights(
        CrushBucket bucket,
        ChooseArg arg,
        int item,
        IReadOnlyList<uint> itemWeights
    )
    {
        // A bucket without weights in the set starts from its own. If it has fewer positions than the item, its
        // last list of weights is repeated.
        ChooseArg effective = arg.WeightSet.IsEmpty ? CreateFromBucketWeights(bucket, positions: 1) : arg;
        List<ImmutableArray<uint>> weightSet = [];
        for (int position = 0; position < itemWeights.Count; position++)
        {
            ImmutableArray<uint> oldWeights = GetWeights(effective, position);
            weightSet.Add(WithWeight(oldWeights, bucket, item, itemWeights[position]));
        }

        return weightSet;
    }

    private void SetChooseArg(long setId, int bucket, ChooseArg arg)
    {
        ChooseArgs set = _draft.ChooseArgs[setId];
        ChooseArgs updated = set with { Buckets = set.Buckets.SetItem(bucket, arg) };
        _draft.ChooseArgs = _draft.ChooseArgs.SetItem(setId, updated);
    }

    /// <summary>Creates an entry that has the bucket's own weights at each position.</summary>
    private static ChooseArg CreateFromBucketWeights(CrushBucket bucket, int positions)
    {
        ImmutableArray<uint> weights = [.. bucket.Items.Select(item => item.Weight)];
        return new ChooseArg { WeightSet = [.. Enumerable.Repeat(weights, positions)] };
    }

    /// <summary>Returns the highest number of positions that any bucket has in the set.</summary>
    private static int GetPositionCount(ChooseArgs set)
    {
        int positions = 0;
        foreach (ChooseArg arg in set.Buckets.Values)
        {
            positions = Math.Max(positions, arg.WeightSet.Length);
        }

        return positions;
    }

    /// <summary>Returns the weights for a position. Positions beyond the last use the last list of weights.</summary>
    private static ImmutableArray<uint> GetWeights(ChooseArg arg, int position) =>
        arg.WeightSet[Math.Min(position, arg.WeightSet.Length - 1)];

    /// <summary>Returns a bucket's list of weights with the weight of one item replaced.</summary>
    private static ImmutableArray<uint> WithWeight(
        ImmutableArray<uint> weights,
        CrushBucket bucket,
        int item,
        uint weight
    ) => [.. weights.Select((current, index) => bucket.Items[index].Id == item ? weight : current)];

    /// <summary>
    /// Returns the total of a bucket's weights at one position of a set, which wraps around on overflow. Returns null
    /// for a device, and for a bucket that has no weights in the set.
    /// </summary>
    private static uint? FindTotalWeight(ChooseArgs set, int item, int position)
    {
        if (item >= 0 || !set.Buckets.TryGetValue(item, out ChooseArg? arg) || arg.WeightSet.IsEmpty)
        {
            return null;
        }

        uint sum = 0;
        foreach (uint weight in GetWeights(arg, position))
        {
            sum += weight;
        }

        return sum;
    }

    private static uint SumChecked(CrushBucket bucket, ImmutableArray<uint> weights)
    {
        ulong sum = 0;
        foreach (uint weight in weights)
        {
            sum += weight;
        }

        if (sum > uint.MaxValue)
        {
            throw new CrushException(
                ErrorCode.LimitExceeded,
                $"the total weight of bucket '{bucket.Name}' in the weight set would exceed the maximum of 65535.99998"
            );
        }

        return (uint)sum;
    }
}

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
            b => b.Id,
            b => CreateFromBucketWeights(b, positions)
        );
        _draft.ChooseArgs = _draft.ChooseArgs.Add(id, new ChooseArgs(args));
        return true;
    }

    /// <summary>Removes a weight set, like <c>osd crush weight-set rm</c> and <c>rm-compat</c>.</summary>
    /// <returns>False if the set does not exist.</returns>
    public bool Remove(long id)
    {
        bool found = _draft.ChooseArgs.ContainsKey(id);
        if (found)
        {
            _draft.ChooseArgs = _draft.ChooseArgs.Remove(id);
        }

        return found;
    }

    /// <summary>
    /// Sets the weight of an item in a weight set and updates its ancestors in that set. The hierarchy's own weights do
    /// not change.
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

        int positions = Math.Max(1, GetPositionCount(set));
        if (weights.Count != positions)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"the weight set has {positions} position(s), but {weights.Count} weight(s) were given"
            );
        }

        int found = _draft.GetItemId(item);
        if (_draft.Tree.GetParents(found).IsEmpty)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"cannot set the weight of '{item}' in a weight set: it is not in any bucket"
            );
        }

        SetAndPropagateWeights(id, found, weights);
        _draft.RebuildShadowTrees();
    }

    private void SetAndPropagateWeights(long id, int item, IReadOnlyList<uint> weights)
    {
        foreach (int parent in _draft.Tree.GetParents(item))
        {
            CrushBucket bucket = _draft.Buckets[parent];
            ChooseArgs set = _draft.ChooseArgs[id];
            ChooseArg arg = set.Buckets.GetValueOrDefault(parent) ?? new ChooseArg();
            // A bucket that was created after the set, or whose entry has fewer positions, starts from its effective
            // weights.
            ImmutableArray<ImmutableArray<uint>> current = arg.WeightSet.IsEmpty
                ? CreateFromBucketWeights(bucket, 1).WeightSet
                : arg.WeightSet;
            ImmutableArray<ImmutableArray<uint>> next =
            [
                .. weights.Select(
                    (weight, position) =>
                        WithWeight(current[Math.Min(position, current.Length - 1)], bucket, item, weight)
                ),
            ];
            _draft.ChooseArgs = _draft.ChooseArgs.SetItem(
                id,
                set with
                {
                    Buckets = set.Buckets.SetItem(parent, arg with { WeightSet = next }),
                }
            );
            SetAndPropagateWeights(id, parent, [.. next.Select(position => SumChecked(bucket, position))]);
        }
    }

    private static ImmutableArray<uint> WithWeight(
        ImmutableArray<uint> weights,
        CrushBucket bucket,
        int item,
        uint weight
    ) => [.. weights.Select((current, index) => bucket.Items[index].Id == item ? weight : current)];

    private static uint SumChecked(CrushBucket bucket, ImmutableArray<uint> weights)
    {
        ulong sum = weights.Aggregate(0UL, (total, weight) => total + weight);
        return sum <= uint.MaxValue
            ? (uint)sum
            : throw new CrushException(
                ErrorCode.LimitExceeded,
                $"the total weight of bucket '{bucket.Name}' in the weight set would exceed the maximum of 65535.99998"
            );
    }

    private static ChooseArg CreateFromBucketWeights(CrushBucket bucket, int positions) =>
        new() { WeightSet = [.. Enumerable.Repeat(bucket.Items.Select(i => i.Weight).ToImmutableArray(), positions)] };

    private void UpdateChooseArg(int bucket, Func<ChooseArg, ChooseArg> change)
    {
        foreach ((long id, ChooseArgs args) in _draft.ChooseArgs)
        {
            if (args.Buckets.TryGetValue(bucket, out ChooseArg? arg))
            {
                _draft.ChooseArgs = _draft.ChooseArgs.SetItem(
                    id,
                    args with
                    {
                        Buckets = args.Buckets.SetItem(bucket, change(arg)),
                    }
                );
            }
        }
    }

    internal void AddBucket(int bucket)
    {
        foreach ((long id, ChooseArgs args) in _draft.ChooseArgs)
        {
            if (GetPositionCount(args) is > 0 and var positions)
            {
                _draft.ChooseArgs = _draft.ChooseArgs.SetItem(
                    id,
                    args with
                    {
                        Buckets = args.Buckets.SetItem(
                            bucket,
                            CreateFromBucketWeights(_draft.Buckets[bucket], positions)
                        ),
                    }
                );
            }
        }
    }

    private static int GetPositionCount(ChooseArgs set) =>
        set.Buckets.Values.Select(static a => a.WeightSet.Length).DefaultIfEmpty(0).Max();

    internal void AddItem(int bucket, int item) =>
        UpdateChooseArg(bucket, arg =>
            arg with
            {
                WeightSet = [.. arg.WeightSet.Select(weights => weights.Add(0u))],
                Ids = arg.Ids.IsEmpty ? arg.Ids : arg.Ids.Add(item),
            }
        );

    internal void RemoveItem(int bucket, int index) =>
        UpdateChooseArg(bucket, arg =>
            arg with
            {
                WeightSet = [.. arg.WeightSet.Select(weights => weights.RemoveAt(index))],
                Ids = arg.Ids.IsEmpty ? arg.Ids : arg.Ids.RemoveAt(index),
            }
        );

    internal void SetWeight(int bucket, int item, uint weight)
    {
        int index = _draft.Buckets[bucket].IndexOf(item);
        UpdateChooseArg(bucket, arg =>
            arg with
            {
                // A bucket's weight in a set is the sum of its own set, if it has one.
                WeightSet = [.. arg.WeightSet.Select((weights, position) => weights.SetItem(index, weight))],
            }
        );
        foreach ((long id, ChooseArgs args) in _draft.ChooseArgs)
        {
            if (
                item < 0
                && args.Buckets.TryGetValue(bucket, out ChooseArg? arg)
                && args.Buckets.TryGetValue(item, out ChooseArg? below)
                && !below.WeightSet.IsEmpty
            )
            {
                ImmutableArray<ImmutableArray<uint>> carried =
                [
                    .. arg.WeightSet.Select((weights, position) => weights.SetItem(index, SumWeights(below, position))),
                ];
                _draft.ChooseArgs = _draft.ChooseArgs.SetItem(
                    id,
                    args with
                    {
                        Buckets = args.Buckets.SetItem(bucket, arg with { WeightSet = carried }),
                    }
                );
            }
        }
    }

    private static uint SumWeights(ChooseArg arg, int position)
    {
        uint sum = 0;
        foreach (uint weight in arg.WeightSet[Math.Min(position, arg.WeightSet.Length - 1)])
        {
            sum += weight;
        }

        return sum;
    }

    internal void RemoveBucket(int bucket)
    {
        foreach ((long id, ChooseArgs args) in _draft.ChooseArgs)
        {
            _draft.ChooseArgs = _draft.ChooseArgs.SetItem(id, args with { Buckets = args.Buckets.Remove(bucket) });
        }
    }
}

using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>Makes and changes the weight sets of the map that a <see cref="CrushEditor"/> changes.</summary>
/// <remarks>
/// The sets also follow each edit of the hierarchy, through the internal methods. Such an edit resets the item's weight in a set to its
/// real weight. Source: Ceph documentation, "CRUSH maps", "Weight sets".
/// </remarks>
public sealed class WeightSetEditor
{
    private readonly CrushDraft _draft;

    internal WeightSetEditor(CrushDraft draft) => _draft = draft;

    /// <summary>
    /// Makes a weight set that begins as the hierarchy's own weights. <c>osd crush weight-set create</c> and <c>create-compat</c>.
    /// </summary>
    /// <param name="id">A pool's number, or <see cref="ChooseArgs.DefaultSet"/>.</param>
    /// <param name="positions">How many positions of a result get their own weights. With 1, all positions share one weight.</param>
    /// <returns>False if the set is there already. It then stays as it is.</returns>
    public bool Create(long id, int positions)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(positions, 1);
        if (_draft.ChooseArgs.ContainsKey(id))
        {
            return false;
        }

        var args = _draft.Buckets.Values.ToImmutableSortedDictionary(b => b.Id, b => OwnWeights(b, positions));
        _draft.ChooseArgs = _draft.ChooseArgs.Add(id, new ChooseArgs(args));
        return true;
    }

    /// <summary>Takes a weight set away. <c>osd crush weight-set rm</c> and <c>rm-compat</c>.</summary>
    /// <returns>False if there is no such set.</returns>
    public bool Remove(long id)
    {
        bool found = _draft.ChooseArgs.ContainsKey(id);
        if (found)
        {
            _draft.ChooseArgs = _draft.ChooseArgs.Remove(id);
        }

        return found;
    }

    /// <summary>Sets the weight of an item in a weight set, and the sums above it there; the hierarchy's own weights stay.</summary>
    /// <param name="weights">One 16.16 weight for each position of the set.</param>
    /// <exception cref="CrushException">
    /// The set or item does not exist, the number of weights is wrong, or the sum would not fit 32 bits.
    /// </exception>
    public void Reweight(long id, string item, IReadOnlyList<uint> weights)
    {
        if (!_draft.ChooseArgs.TryGetValue(id, out ChooseArgs? set))
        {
            throw new CrushException(ErrorCode.WeightSetNotFound, "there is no such weight set: create it first");
        }

        int positions = Math.Max(1, PositionsOf(set));
        if (weights.Count != positions)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument, $"the weight set has {positions} positions: give as many weights, not {weights.Count}");
        }

        int found = _draft.RequireItem(item);
        if (_draft.Tree.RealParentsOf(found).IsEmpty)
        {
            throw new CrushException(ErrorCode.InvalidArgument, $"'{item}' is in no bucket: no weight set holds a weight of it");
        }

        StoreInSet(id, found, weights);
        _draft.RebuildShadows();
    }

    private void StoreInSet(long id, int item, IReadOnlyList<uint> weights)
    {
        foreach (int parent in _draft.Tree.RealParentsOf(item))
        {
            CrushBucket bucket = _draft.Buckets[parent];
            ChooseArgs set = _draft.ChooseArgs[id];
            ChooseArg arg = set.Buckets.GetValueOrDefault(parent) ?? new ChooseArg();
            // A bucket that came after the set, or whose entry has fewer positions, gets the weights that were in force for it.
            ImmutableArray<ImmutableArray<uint>> had = arg.WeightSet.IsEmpty ? OwnWeights(bucket, 1).WeightSet : arg.WeightSet;
            ImmutableArray<ImmutableArray<uint>> next =
            [
                .. weights.Select((weight, position) => With(had[Math.Min(position, had.Length - 1)], bucket, item, weight)),
            ];
            _draft.ChooseArgs = _draft.ChooseArgs.SetItem(
                id, set with { Buckets = set.Buckets.SetItem(parent, arg with { WeightSet = next }) });
            StoreInSet(id, parent, [.. next.Select(position => CheckedSum(bucket, position))]);
        }
    }

    private static ImmutableArray<uint> With(ImmutableArray<uint> weights, CrushBucket bucket, int item, uint weight) =>
        [.. weights.Select((had, index) => bucket.Items[index].Id == item ? weight : had)];

    private static uint CheckedSum(CrushBucket bucket, ImmutableArray<uint> weights)
    {
        ulong sum = weights.Aggregate(0UL, (total, weight) => total + weight);
        return sum <= uint.MaxValue
            ? (uint)sum
            : throw new CrushException(
                ErrorCode.LimitExceeded, $"the weights of the set in '{bucket.Name}' would add up to more than 65535.99998");
    }

    private static ChooseArg OwnWeights(CrushBucket bucket, int positions) => new()
    {
        WeightSet = [.. Enumerable.Repeat(bucket.Items.Select(i => i.Weight).ToImmutableArray(), positions)],
    };

    private void ChangeArg(int bucket, Func<ChooseArg, ChooseArg> change)
    {
        foreach ((long id, ChooseArgs args) in _draft.ChooseArgs)
        {
            if (args.Buckets.TryGetValue(bucket, out ChooseArg? arg))
            {
                _draft.ChooseArgs = _draft.ChooseArgs.SetItem(id, args with { Buckets = args.Buckets.SetItem(bucket, change(arg)) });
            }
        }
    }

    internal void AddBucket(int bucket)
    {
        foreach ((long id, ChooseArgs args) in _draft.ChooseArgs)
        {
            if (PositionsOf(args) is > 0 and var positions)
            {
                _draft.ChooseArgs = _draft.ChooseArgs.SetItem(
                    id, args with { Buckets = args.Buckets.SetItem(bucket, OwnWeights(_draft.Buckets[bucket], positions)) });
            }
        }
    }

    private static int PositionsOf(ChooseArgs set) => set.Buckets.Values.Select(static a => a.WeightSet.Length).DefaultIfEmpty(0).Max();

    internal void AddItem(int bucket, int item) => ChangeArg(bucket, arg => arg with
    {
        WeightSet = [.. arg.WeightSet.Select(weights => weights.Add(0u))],
        Ids = arg.Ids.IsEmpty ? arg.Ids : arg.Ids.Add(item),
    });

    internal void RemoveItem(int bucket, int index) => ChangeArg(bucket, arg => arg with
    {
        WeightSet = [.. arg.WeightSet.Select(weights => weights.RemoveAt(index))],
        Ids = arg.Ids.IsEmpty ? arg.Ids : arg.Ids.RemoveAt(index),
    });

    internal void SetWeight(int bucket, int item, uint weight)
    {
        int index = _draft.Buckets[bucket].IndexOf(item);
        ChangeArg(bucket, arg => arg with
        {
            // A bucket's weight in a set is the sum of its own set, if it has one.
            WeightSet = [.. arg.WeightSet.Select((weights, position) => weights.SetItem(index, weight))],
        });
        foreach ((long id, ChooseArgs args) in _draft.ChooseArgs)
        {
            if (item < 0 && args.Buckets.TryGetValue(bucket, out ChooseArg? arg) && args.Buckets.TryGetValue(item, out ChooseArg? below)
                && !below.WeightSet.IsEmpty)
            {
                ImmutableArray<ImmutableArray<uint>> carried =
                    [.. arg.WeightSet.Select((weights, position) => weights.SetItem(index, SumOf(below, position)))];
                _draft.ChooseArgs = _draft.ChooseArgs.SetItem(
                    id, args with { Buckets = args.Buckets.SetItem(bucket, arg with { WeightSet = carried }) });
            }
        }
    }

    private static uint SumOf(ChooseArg arg, int position)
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

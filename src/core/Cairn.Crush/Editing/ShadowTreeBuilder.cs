using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>
/// Builds the shadow trees of the device classes. Each class gets a copy of each root, with only its own devices.
/// </summary>
/// <remarks>
/// The order determines the ids of new shadow buckets, and ids determine placement: roots by ascending id, classes by
/// id, children before their parent, and each new id is the free one nearest to -1. Existing shadow buckets keep their
/// ids. If the buckets edited since the last build are known, only their shadows and those of their ancestors are
/// rebuilt, with the same result.
/// </remarks>
internal sealed class ShadowTreeBuilder
{
    private readonly CrushMap _map;
    private readonly ImmutableSortedDictionary<int, CrushBucket>.Builder _buckets;
    private readonly ImmutableSortedDictionary<ShadowKey, int>.Builder _shadows;
    private readonly ImmutableSortedDictionary<long, ChooseArgs>.Builder _chooseArgs;
    private readonly ImmutableSortedDictionary<ShadowKey, int> _previous;
    private readonly HashSet<int> _reserved;
    private readonly List<CrushBucket> _created = [];
    private int _lowest = -1;

    /// <param name="map">The map.</param>
    /// <param name="stale">The buckets whose shadows must be rebuilt. Null means all.</param>
    private ShadowTreeBuilder(CrushMap map, SortedSet<int>? stale = null)
    {
        if ((long)map.Classes.Count * map.Buckets.Count > CrushMap.ShadowLimit)
        {
            throw new CrushException(
                ErrorCode.CrushMapTooComplex,
                $"too many shadow buckets: {map.Classes.Count} device classes x {map.Buckets.Count} buckets exceeds the limit of "
                    + $"{CrushMap.ShadowLimit}"
            );
        }

        _map = map;
        _previous = map.Shadows;
        _buckets = map.Buckets.ToBuilder();
        _chooseArgs = map.ChooseArgs.ToBuilder();
        if (stale is not null)
        {
            ShadowKey[] keys =
            [
                .. stale
                    .SelectMany(b => map.Classes.Keys.Select(c => new ShadowKey(b, c)))
                    .Where(_previous.ContainsKey),
            ];
            _reserved = [.. keys.Select(key => _previous[key])];
            _shadows = _previous.RemoveRange(keys).ToBuilder();
            _buckets.RemoveRange(_reserved);
            return;
        }

        _reserved = [.. _previous.Values];
        _shadows = ImmutableSortedDictionary.CreateBuilder<ShadowKey, int>();
        _buckets.RemoveRange(
            _previous.Values.Where(id =>
                map.Buckets.TryGetValue(id, out CrushBucket? b) && b.Name.Contains('~', StringComparison.Ordinal)
            )
        );
        foreach ((long set, ChooseArgs args) in map.ChooseArgs)
        {
            _chooseArgs[set] = args with { Buckets = args.Buckets.RemoveRange(_previous.Values) };
        }
    }

    /// <summary>
    /// Returns the map with all its shadow trees rebuilt from its regular buckets and device classes.
    /// </summary>
    /// <param name="map">
    /// The map. Its <see cref="CrushMap.Shadows"/> specify the ids to keep; those buckets may not exist yet.
    /// </param>
    public static CrushMap Rebuild(CrushMap map)
    {
        SortedSet<int>? stale = FindStaleBuckets(map);
        var trees = new ShadowTreeBuilder(map, stale);
        foreach (
            CrushBucket root in stale?.Where(b => map.Tree.GetParents(b).IsEmpty).Select(b => map.Buckets[b])
                ?? map.Tree.Roots
        )
        {
            foreach (int classId in map.Classes.Keys)
            {
                trees.BuildShadowBucket(root, classId);
            }
        }

        CrushMap rebuilt = trees.ToMap();
        bool hasSameShadows = stale is not null && rebuilt.Shadows.Count == map.Shadows.Count;
        CrushIndex index = (stale is null ? null : map.Tree.Index.Update(map.Buckets, rebuilt.Buckets, trees._created))
            ?? new(rebuilt);
        ShadowTreeBaseline? baseline =
            hasSameShadows ? map.Tree.Index.Baseline
            : rebuilt.ChooseArgs.IsEmpty ? new ShadowTreeBaseline(rebuilt)
            : null;
        return rebuilt with
        {
            Shadows = hasSameShadows ? map.Shadows : rebuilt.Shadows,
            KnownIndex = index with { Baseline = baseline, EditedBuckets = [] },
        };
    }

    /// <summary>
    /// Like <see cref="Rebuild"/>, for a map that was just parsed. If a tree cannot be built, it stops and keeps the
    /// trees built so far, as Ceph's compiler does.
    /// </summary>
    public static CrushMap PopulateClasses(CrushMap map)
    {
        var trees = new ShadowTreeBuilder(map);
        try
        {
            foreach (CrushBucket root in map.Tree.Roots)
            {
                foreach (int classId in map.Classes.Keys)
                {
                    trees.BuildShadowBucket(root, classId);
                }
            }
        }
        catch (CrushException)
        {
            // The compiler rejects a rule that takes the class that failed. Nothing else needs these trees.
        }

        return trees.ToMap();
    }

    /// <returns>
    /// The buckets edited since the trees were last built, and their ancestors, or null if they are not known.
    /// </returns>
    private static SortedSet<int>? FindStaleBuckets(CrushMap map)
    {
        if (
            map.Tree.Index is not { Baseline: { } baseline } index
            || !baseline.IsValidFor(map)
            || index.EditedBuckets.Any(map.Tree.IsShadow)
        )
        {
            return null;
        }

        SortedSet<int> stale = [];
        Stack<int> open = new(index.EditedBuckets);
        while (open.TryPop(out int bucket))
        {
            foreach (int parent in stale.Add(bucket) ? map.Tree.GetParents(bucket) : [])
            {
                open.Push(parent);
            }
        }

        return stale;
    }

    private CrushMap ToMap() =>
        _map with
        {
            Buckets = _buckets.ToImmutable(),
            Shadows = _shadows.ToImmutable(),
            ChooseArgs = _chooseArgs.ToImmutable(),
        };

    private CrushBucket BuildShadowBucket(CrushBucket original, int classId)
    {
        var key = new ShadowKey(original.Id, classId);
        if (_shadows.TryGetValue(key, out int done))
        {
            return _buckets[done]; // A bucket under several parents has one shadow.
        }

        string className = _map.Classes[classId];
        var items = ImmutableArray.CreateBuilder<CrushItem>();
        var origins = new List<int>();
        for (int i = 0; i < original.Items.Length; i++)
        {
            CrushItem item = original.Items[i];
            if (item.Id < 0)
            {
                CrushBucket child = BuildShadowBucket(_map.Buckets[item.Id], classId);
                items.Add(new CrushItem(child.Id, child.Weight));
                origins.Add(i);
            }
            else if (_map.Devices.TryGetValue(item.Id, out CrushDevice? device) && device.Class == className)
            {
                items.Add(item);
                origins.Add(i);
            }
        }

        if (
            original.Algorithm == BucketAlgorithm.Uniform
            && items.Count > 0
            && items.Any(i => i.Weight != items[0].Weight)
        )
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"cannot build the shadow tree of uniform bucket '{original.Name}' for class '{className}': "
                    + "the bucket's items do not all have the same weight for that class"
            );
        }

        int id = _previous.TryGetValue(key, out int previousId) ? previousId : AllocateId();
        if (_buckets.ContainsKey(id))
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"id {id} of the shadow bucket of '{original.Name}' for class '{className}' is already used by '{_buckets[id].Name}'"
            );
        }

        var shadow = original with { Id = id, Name = $"{original.Name}~{className}", Items = items.ToImmutable() };
        _buckets[id] = shadow;
        _shadows[key] = id;
        _created.Add(shadow);
        BuildShadowChooseArgs(original, shadow, origins);
        return shadow;
    }

    private int AllocateId()
    {
        while (_buckets.ContainsKey(_lowest) || _reserved.Contains(_lowest))
        {
            _lowest--;
        }

        _reserved.Add(_lowest);
        return _lowest;
    }

    // In the shadow's weight sets, a device has its weight from the original's set, and a bucket has the sum of its
    // shadow's set. Ids are not carried over.
    private void BuildShadowChooseArgs(CrushBucket original, CrushBucket shadow, List<int> origins)
    {
        foreach (long set in _map.ChooseArgs.Keys)
        {
            ImmutableSortedDictionary<int, ChooseArg> args = _chooseArgs[set].Buckets;
            if (!args.TryGetValue(original.Id, out ChooseArg? arg) || arg.WeightSet.IsEmpty)
            {
                continue;
            }

            var weightSet = ImmutableArray.CreateBuilder<ImmutableArray<uint>>();
            for (int position = 0; position < arg.WeightSet.Length; position++)
            {
                var weights = ImmutableArray.CreateBuilder<uint>();
                for (int i = 0; i < shadow.Items.Length; i++)
                {
                    int item = shadow.Items[i].Id;
                    weights.Add(item >= 0 ? arg.WeightSet[position][origins[i]] : SumWeights(args, item, position));
                }

                weightSet.Add(weights.ToImmutable());
            }

            _chooseArgs[set] = new ChooseArgs(
                args.SetItem(shadow.Id, new ChooseArg { WeightSet = weightSet.ToImmutable() })
            );
        }
    }

    private static uint SumWeights(ImmutableSortedDictionary<int, ChooseArg> args, int bucket, int position)
    {
        uint sum = 0;
        if (args.TryGetValue(bucket, out ChooseArg? arg) && position < arg.WeightSet.Length)
        {
            foreach (uint weight in arg.WeightSet[position])
            {
                sum += weight;
            }
        }

        return sum;
    }
}

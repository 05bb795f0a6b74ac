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
    private readonly List<CrushBucket> _created = [];

    /// <summary>
    /// The ids that must not be allocated, because a shadow bucket that is being built keeps or has received them.
    /// </summary>
    private readonly HashSet<int> _reservedIds = [];

    /// <summary>The id at which the search for a free bucket id continues downward.</summary>
    private int _nextId = -1;

    /// <summary>
    /// Starts from a copy of the map without the shadow buckets that must be rebuilt. A shadow bucket is a copy of a
    /// bucket (a node of the device hierarchy) with only the devices of one class, such as SSDs.
    /// </summary>
    /// <param name="map">The map.</param>
    /// <param name="stale">The buckets whose shadows must be rebuilt. Null means all.</param>
    private ShadowTreeBuilder(CrushMap map, SortedSet<int>? stale = null)
    {
        if ((long)map.Classes.Count * map.Buckets.Count > CrushMap.ShadowLimit)
        {
            throw new CrushException(
                ErrorCode.CrushMapTooComplex,
                $"too many shadow buckets: {map.Classes.Count} device classes x {map.Buckets.Count} buckets "
                    + $"exceeds the limit of {CrushMap.ShadowLimit}"
            );
        }

        _map = map;
        _buckets = map.Buckets.ToBuilder();
        _shadows = map.Shadows.ToBuilder();
        _chooseArgs = map.ChooseArgs.ToBuilder();

        if (stale is null)
        {
            DiscardAllShadows();
        }
        else
        {
            DiscardShadowsOf(stale);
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
        return stale is null ? RebuildAll(map) : RebuildStale(map, stale);
    }

    /// <summary>
    /// Like <see cref="Rebuild"/>, for a map that was just parsed. If a tree cannot be built, it stops and keeps the
    /// trees built so far, as Ceph's compiler does.
    /// </summary>
    public static CrushMap PopulateClasses(CrushMap map)
    {
        var builder = new ShadowTreeBuilder(map);
        try
        {
            builder.BuildTrees(map.Tree.Roots);
        }
        catch (CrushException)
        {
            // The compiler rejects a rule that takes the class that failed. Nothing else needs these trees.
        }

        return builder.ToMap();
    }

    private static CrushMap RebuildAll(CrushMap map)
    {
        var builder = new ShadowTreeBuilder(map);
        builder.BuildTrees(map.Tree.Roots);
        CrushMap rebuilt = builder.ToMap();

        var index = new CrushIndex(rebuilt) { Baseline = CreateBaseline(rebuilt) };
        return rebuilt with { KnownIndex = index };
    }

    private static CrushMap RebuildStale(CrushMap map, SortedSet<int> stale)
    {
        var builder = new ShadowTreeBuilder(map, stale);
        IEnumerable<int> staleRoots = stale.Where(id => map.Tree.GetParents(id).IsEmpty);
        builder.BuildTrees(staleRoots.Select(id => map.Buckets[id]));
        CrushMap rebuilt = builder.ToMap();

        CrushIndex oldIndex = map.Tree.Index;
        CrushIndex index = oldIndex.Update(map.Buckets, rebuilt.Buckets, builder._created) ?? new CrushIndex(rebuilt);

        // A baseline compares the table of shadow buckets by reference, so keeping the old table keeps it valid.
        bool hasSameShadows = rebuilt.Shadows.Count == map.Shadows.Count;
        ShadowTreeBaseline? baseline = hasSameShadows ? oldIndex.Baseline : CreateBaseline(rebuilt);
        return rebuilt with
        {
            Shadows = hasSameShadows ? map.Shadows : rebuilt.Shadows,
            KnownIndex = index with { Baseline = baseline, EditedBuckets = [] },
        };
    }

    /// <summary>Returns null for a map with weight sets, whose shadow trees are always rebuilt completely.</summary>
    private static ShadowTreeBaseline? CreateBaseline(CrushMap map) =>
        map.ChooseArgs.IsEmpty ? new ShadowTreeBaseline(map) : null;

    /// <summary>
    /// Finds the buckets whose shadows (their copies for each device class) are out of date: those edited since the
    /// shadows were last built, and their ancestors.
    /// </summary>
    /// <returns>Null if all shadow trees must be rebuilt.</returns>
    private static SortedSet<int>? FindStaleBuckets(CrushMap map)
    {
        CrushIndex index = map.Tree.Index;

        // The list of edited buckets is complete only while the baseline of the last build is valid.
        if (index.Baseline is null || !index.Baseline.IsValidFor(map))
        {
            return null;
        }

        // A partial rebuild starts from regular buckets, so it would miss an edit of a shadow bucket itself.
        if (index.EditedBuckets.Any(map.Tree.IsShadow))
        {
            return null;
        }

        return WithAncestors(map, index.EditedBuckets);
    }

    /// <summary>Returns the buckets together with all their ancestors.</summary>
    private static SortedSet<int> WithAncestors(CrushMap map, IEnumerable<int> buckets)
    {
        SortedSet<int> found = [];
        Stack<int> pending = new(buckets);
        while (pending.TryPop(out int bucket))
        {
            if (!found.Add(bucket))
            {
                continue;
            }

            foreach (int parent in map.Tree.GetParents(bucket))
            {
                pending.Push(parent);
            }
        }

        return found;
    }

    /// <summary>Removes all shadow buckets and their entries in the weight sets, and reserves their ids.</summary>
    private void DiscardAllShadows()
    {
        _shadows.Clear();
        foreach (int id in _map.Shadows.Values)
        {
            _reservedIds.Add(id);

            // If a regular bucket has this id, it stays, and building the shadow bucket reports the conflict.
            if (_map.Buckets.TryGetValue(id, out CrushBucket? bucket) && bucket.HasShadowName)
            {
                _buckets.Remove(id);
            }
        }

        foreach ((long set, ChooseArgs args) in _map.ChooseArgs)
        {
            _chooseArgs[set] = args with { Buckets = args.Buckets.RemoveRange(_map.Shadows.Values) };
        }
    }

    /// <summary>Removes the shadow buckets of the given buckets, and reserves their ids.</summary>
    private void DiscardShadowsOf(SortedSet<int> stale)
    {
        foreach (int bucket in stale)
        {
            foreach (int classId in _map.Classes.Keys)
            {
                var key = new ShadowKey(bucket, classId);
                if (_map.Shadows.TryGetValue(key, out int id))
                {
                    _reservedIds.Add(id);
                    _shadows.Remove(key);
                    _buckets.Remove(id);
                }
            }
        }
    }

    private void BuildTrees(IEnumerable<CrushBucket> roots)
    {
        foreach (CrushBucket root in roots)
        {
            foreach (int classId in _map.Classes.Keys)
            {
                BuildShadowBucket(root, classId);
            }
        }
    }

    private CrushMap ToMap() =>
        _map with
        {
            Buckets = _buckets.ToImmutable(),
            Shadows = _shadows.ToImmutable(),
            ChooseArgs = _chooseArgs.ToImmutable(),
        };

    /// <summary>
    /// Returns the shadow of a bucket, which is its copy with only the devices of one class. If it does not exist yet,
    /// it is built after its children.
    /// </summary>
    private CrushBucket BuildShadowBucket(CrushBucket original, int classId)
    {
        var key = new ShadowKey(original.Id, classId);
        if (_shadows.TryGetValue(key, out int existingId))
        {
            // The shadow did not need rebuilding, or has already been built, for example for another parent of the
            // bucket.
            return _buckets[existingId];
        }

        string className = _map.Classes[classId];

        // This calls BuildShadowBucket recursively for each child bucket.
        (ImmutableArray<CrushItem> items, List<int> originalIndexes) = BuildShadowItems(original, classId);
        RequireEqualWeightsIfUniform(original, items, className);

        // Ids determine placement, so a shadow that the map had before this build (_map.Shadows) keeps its id.
        int id = _map.Shadows.TryGetValue(key, out int previousId) ? previousId : AllocateId();
        if (_buckets.ContainsKey(id))
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"id {id} of the shadow bucket of '{original.Name}' for class '{className}' "
                    + $"is already used by '{_buckets[id].Name}'"
            );
        }

        var shadow = original with { Id = id, Name = $"{original.Name}~{className}", Items = items };
        _buckets[id] = shadow;
        _shadows[key] = id;
        _created.Add(shadow);

        AddShadowToWeightSets(original, shadow, originalIndexes);
        return shadow;
    }

    private static void RequireEqualWeightsIfUniform(
        CrushBucket original,
        ImmutableArray<CrushItem> items,
        string className
    )
    {
        if (original.Algorithm == BucketAlgorithm.Uniform && items.Any(item => item.Weight != items[0].Weight))
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"cannot build the shadow tree of uniform bucket '{original.Name}' for class '{className}': "
                    + "the bucket's items do not all have the same weight for that class"
            );
        }
    }

    /// <summary>
    /// Returns the items of a bucket's shadow: its devices of the class, and the shadows of its child buckets, which
    /// are built if necessary.
    /// </summary>
    /// <returns>The items and, for each of them, the index of its counterpart in the original.</returns>
    private (ImmutableArray<CrushItem> Items, List<int> OriginalIndexes) BuildShadowItems(
        CrushBucket original,
        int classId
    )
    {
        string className = _map.Classes[classId];
        var items = ImmutableArray.CreateBuilder<CrushItem>();
        var originalIndexes = new List<int>();
        for (int i = 0; i < original.Items.Length; i++)
        {
            CrushItem item = original.Items[i];
            bool isBucket = item.Id < 0;
            if (isBucket)
            {
                CrushBucket child = BuildShadowBucket(_map.Buckets[item.Id], classId);
                items.Add(new CrushItem(child.Id, child.Weight));
                originalIndexes.Add(i);
            }
            else if (_map.Devices.TryGetValue(item.Id, out CrushDevice? device) && device.Class == className)
            {
                items.Add(item);
                originalIndexes.Add(i);
            }
        }

        return (items.ToImmutable(), originalIndexes);
    }

    private int AllocateId()
    {
        while (_buckets.ContainsKey(_nextId) || _reservedIds.Contains(_nextId))
        {
            _nextId--;
        }

        _reservedIds.Add(_nextId);
        return _nextId;
    }

    /// <summary>
    /// Gives a new shadow bucket an entry in each weight set (a table of alternative weights, by bucket) that has
    /// weights for its original.
    /// </summary>
    /// <param name="original">The regular bucket.</param>
    /// <param name="shadow">Its new shadow bucket.</param>
    /// <param name="originalIndexes">
    /// For each item of the shadow bucket, the index of its counterpart in the original.
    /// </param>
    private void AddShadowToWeightSets(CrushBucket original, CrushBucket shadow, List<int> originalIndexes)
    {
        foreach (long setId in _map.ChooseArgs.Keys)
        {
            ImmutableSortedDictionary<int, ChooseArg> entries = _chooseArgs[setId].Buckets;
            if (entries.TryGetValue(original.Id, out ChooseArg? originalEntry) && !originalEntry.WeightSet.IsEmpty)
            {
                ChooseArg shadowEntry = CreateShadowEntry(shadow, originalIndexes, originalEntry, entries);
                _chooseArgs[setId] = new ChooseArgs(entries.SetItem(shadow.Id, shadowEntry));
            }
        }
    }

    /// <summary>
    /// Returns a shadow bucket's entry in a weight set, with one list of weights for each replica position. The
    /// original's <see cref="ChooseArg.Ids"/> are not carried over.
    /// </summary>
    private static ChooseArg CreateShadowEntry(
        CrushBucket shadow,
        List<int> originalIndexes,
        ChooseArg originalEntry,
        ImmutableSortedDictionary<int, ChooseArg> entries
    )
    {
        var weightsByPosition = ImmutableArray.CreateBuilder<ImmutableArray<uint>>();
        for (int position = 0; position < originalEntry.WeightSet.Length; position++)
        {
            ImmutableArray<uint> originalWeights = originalEntry.WeightSet[position];
            weightsByPosition.Add(GetShadowWeights(shadow, originalIndexes, originalWeights, entries, position));
        }

        return new ChooseArg { WeightSet = weightsByPosition.ToImmutable() };
    }

    /// <summary>
    /// Returns the weights of a shadow bucket's items for one position of a weight set. A device keeps its weight from
    /// the original, and a child bucket has the sum of its own entry.
    /// </summary>
    private static ImmutableArray<uint> GetShadowWeights(
        CrushBucket shadow,
        List<int> originalIndexes,
        ImmutableArray<uint> originalWeights,
        ImmutableSortedDictionary<int, ChooseArg> entries,
        int position
    )
    {
        var weights = ImmutableArray.CreateBuilder<uint>();
        for (int i = 0; i < shadow.Items.Length; i++)
        {
            int item = shadow.Items[i].Id;
            bool isDevice = item >= 0;
            uint weight = isDevice ? originalWeights[originalIndexes[i]] : SumWeights(entries, item, position);
            weights.Add(weight);
        }

        return weights.ToImmutable();
    }

    /// <summary>Returns the total of a bucket's weights at one position, or 0 if the set has none for it.</summary>
    private static uint SumWeights(ImmutableSortedDictionary<int, ChooseArg> entries, int bucket, int position)
    {
        uint sum = 0;
        if (entries.TryGetValue(bucket, out ChooseArg? arg) && position < arg.WeightSet.Length)
        {
            foreach (uint weight in arg.WeightSet[position])
            {
                sum += weight;
            }
        }

        return sum;
    }
}

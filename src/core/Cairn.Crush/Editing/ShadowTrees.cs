using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>Builds the shadow trees of the device classes. Each class gets a copy of each root, with only its own devices.</summary>
/// <remarks>
/// The order decides the ids of new shadows, and ids decide placement: roots by ascending id, classes by number, children before their
/// parent, each new id the free one nearest to -1. Shadows that were there keep their id. Where it is known which buckets were edited
/// since the trees were last made, only their shadows and those above them are made again, with the same result.
/// </remarks>
internal sealed class ShadowTrees
{
    private readonly CrushMap _map;
    private readonly ImmutableSortedDictionary<int, CrushBucket>.Builder _buckets;
    private readonly ImmutableSortedDictionary<ShadowKey, int>.Builder _shadows;
    private readonly ImmutableSortedDictionary<long, ChooseArgs>.Builder _chooseArgs;
    private readonly ImmutableSortedDictionary<ShadowKey, int> _had;
    private readonly HashSet<int> _reserved;
    private readonly List<CrushBucket> _made = [];
    private int _lowest = -1;

    /// <param name="map">The map.</param>
    /// <param name="stale">The buckets whose shadows must be rebuilt. Null means all.</param>
    private ShadowTrees(CrushMap map, SortedSet<int>? stale = null)
    {
        if ((long)map.Classes.Count * map.Buckets.Count > CrushMap.ShadowLimit)
        {
            throw new CrushException(
                ErrorCode.CrushMapTooComplex,
                $"{map.Classes.Count} device classes over {map.Buckets.Count} buckets are too many: each has a tree of its own");
        }

        _map = map;
        _had = map.Shadows;
        _buckets = map.Buckets.ToBuilder();
        _chooseArgs = map.ChooseArgs.ToBuilder();
        if (stale is not null)
        {
            ShadowKey[] keys = [.. stale.SelectMany(b => map.Classes.Keys.Select(c => new ShadowKey(b, c))).Where(_had.ContainsKey)];
            _reserved = [.. keys.Select(key => _had[key])];
            _shadows = _had.RemoveRange(keys).ToBuilder();
            _buckets.RemoveRange(_reserved);
            return;
        }

        _reserved = [.. _had.Values];
        _shadows = ImmutableSortedDictionary.CreateBuilder<ShadowKey, int>();
        _buckets.RemoveRange(
            _had.Values.Where(id => map.Buckets.TryGetValue(id, out CrushBucket? b) && b.Name.Contains('~', StringComparison.Ordinal)));
        foreach ((long set, ChooseArgs args) in map.ChooseArgs)
        {
            _chooseArgs[set] = args with { Buckets = args.Buckets.RemoveRange(_had.Values) };
        }
    }

    /// <summary>Returns the map with all its shadow trees made anew from its real buckets and device classes.</summary>
    /// <param name="map">Its <see cref="CrushMap.Shadows"/> give the ids to keep; the buckets they name may not exist yet.</param>
    public static CrushMap Rebuild(CrushMap map)
    {
        SortedSet<int>? stale = FindStale(map);
        var trees = new ShadowTrees(map, stale);
        foreach (CrushBucket root in stale?.Where(b => map.Tree.RealParentsOf(b).IsEmpty).Select(b => map.Buckets[b]) ?? map.Tree.Roots)
        {
            foreach (int classId in map.Classes.Keys)
            {
                trees.Clone(root, classId);
            }
        }

        CrushMap rebuilt = trees.Finish();
        bool hasSameShadows = stale is not null && rebuilt.Shadows.Count == map.Shadows.Count;
        CrushIndex index = (stale is null ? null : map.Tree.Index.After(map.Buckets, rebuilt.Buckets, trees._made)) ?? new(rebuilt);
        ShadowBasis? basis = hasSameShadows ? map.Tree.Index.Basis : rebuilt.ChooseArgs.IsEmpty ? new ShadowBasis(rebuilt) : null;
        return rebuilt with
        {
            Shadows = hasSameShadows ? map.Shadows : rebuilt.Shadows, KnownIndex = index with { Basis = basis, Edited = [] },
        };
    }

    /// <summary>
    /// As <see cref="Rebuild"/>, for a map just read: where a tree cannot be made it ends, as Ceph's compiler does, with the trees it has.
    /// </summary>
    public static CrushMap Populate(CrushMap map)
    {
        var trees = new ShadowTrees(map);
        try
        {
            foreach (CrushBucket root in map.Tree.Roots)
            {
                foreach (int classId in map.Classes.Keys)
                {
                    trees.Clone(root, classId);
                }
            }
        }
        catch (CrushException)
        {
            // The compiler rejects a rule that takes the class that failed. Nothing else needs these trees.
        }

        return trees.Finish();
    }

    /// <returns>The buckets edited since the trees were last built, and their ancestors. It is null if they are not known.</returns>
    private static SortedSet<int>? FindStale(CrushMap map)
    {
        if (map.Tree.Index is not { Basis: { } basis } index || !basis.Holds(map) || index.Edited.Any(map.Tree.IsShadow))
        {
            return null;
        }

        SortedSet<int> stale = [];
        Stack<int> open = new(index.Edited);
        while (open.TryPop(out int bucket))
        {
            foreach (int parent in stale.Add(bucket) ? map.Tree.RealParentsOf(bucket) : [])
            {
                open.Push(parent);
            }
        }

        return stale;
    }

    private CrushMap Finish() => _map with
    {
        Buckets = _buckets.ToImmutable(),
        Shadows = _shadows.ToImmutable(),
        ChooseArgs = _chooseArgs.ToImmutable(),
    };

    private CrushBucket Clone(CrushBucket original, int classId)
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
                CrushBucket child = Clone(_map.Buckets[item.Id], classId);
                items.Add(new CrushItem(child.Id, child.Weight));
                origins.Add(i);
            }
            else if (_map.Devices.TryGetValue(item.Id, out CrushDevice? device) && device.Class == className)
            {
                items.Add(item);
                origins.Add(i);
            }
        }

        if (original.Algorithm == BucketAlgorithm.Uniform && items.Count > 0 && items.Any(i => i.Weight != items[0].Weight))
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"uniform bucket '{original.Name}' cannot have a tree for class '{className}': its items' weights in the class differ");
        }

        int id = _had.TryGetValue(key, out int had) ? had : FreeId();
        if (_buckets.ContainsKey(id))
        {
            throw new CrushException(
                ErrorCode.CrushMapInvalid,
                $"id {id} of the tree of '{original.Name}' for class '{className}' is taken by '{_buckets[id].Name}'");
        }

        var shadow = original with { Id = id, Name = $"{original.Name}~{className}", Items = items.ToImmutable() };
        _buckets[id] = shadow;
        _shadows[key] = id;
        _made.Add(shadow);
        CloneArgs(original, shadow, origins);
        return shadow;
    }

    private int FreeId()
    {
        while (_buckets.ContainsKey(_lowest) || _reserved.Contains(_lowest))
        {
            _lowest--;
        }

        _reserved.Add(_lowest);
        return _lowest;
    }

    // In the shadow's weight sets, a device has its weight from the original's set, and a bucket has the sum of its shadow's set. Ids are
    // not carried over.
    private void CloneArgs(CrushBucket original, CrushBucket shadow, List<int> origins)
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
                    weights.Add(item >= 0 ? arg.WeightSet[position][origins[i]] : SumOf(args, item, position));
                }

                weightSet.Add(weights.ToImmutable());
            }

            _chooseArgs[set] = new ChooseArgs(args.SetItem(shadow.Id, new ChooseArg { WeightSet = weightSet.ToImmutable() }));
        }
    }

    private static uint SumOf(ImmutableSortedDictionary<int, ChooseArg> args, int bucket, int position)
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

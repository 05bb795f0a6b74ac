using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

public sealed partial class CrushEditor
{
    /// <summary>
    /// Sees to it that a device is at a location: creates it there, or moves it there with the weight it has. <c>osd crush
    /// create-or-move</c>.
    /// </summary>
    /// <returns>Whether anything changed.</returns>
    /// <exception cref="CrushException">The location is not valid. See <see cref="AddItem"/>.</exception>
    public bool CreateOrMoveDevice(int osd, uint weight, IReadOnlyList<CrushLocation> location, string? name = null)
    {
        if (IsAt(osd, location))
        {
            return false;
        }

        if (_draft.Tree.WeightOf(osd) is uint had)
        {
            weight = had;
            Unlink(osd);
        }

        AddItem(osd, weight, name ?? _draft.Tree.NameOf(osd), location);
        return true;
    }

    /// <summary>Puts a device at a location with a weight, adding or moving it. <c>osd crush set</c> and <c>osd crush add</c>.</summary>
    public void SetDevice(int osd, uint weight, IReadOnlyList<CrushLocation> location, string? name = null)
    {
        if (IsAt(osd, location))
        {
            Reweight(osd, weight);
            return;
        }

        Unlink(osd);
        AddItem(osd, weight, name ?? _draft.Tree.NameOf(osd), location);
    }

    /// <summary>Moves a bucket, with all below it, to another place. <c>osd crush move</c>.</summary>
    public void Move(string name, IReadOnlyList<CrushLocation> location)
    {
        int id = _draft.RequireItem(name);
        uint weight = _draft.Tree.WeightOf(id) ?? 0;
        if (IsAt(id, location))
        {
            return;
        }

        Require(id, location, moving: true); // Before it is taken from where it is.
        Unlink(id);
        AddItem(id, id < 0 ? _draft.Buckets[id].Weight : weight, name, location);
    }

    /// <summary>Puts a bucket under a further parent, leaving it where it is as well. <c>osd crush link</c>.</summary>
    public void Link(string name, IReadOnlyList<CrushLocation> location)
    {
        int id = _draft.RequireItem(name);
        AddItem(id, _draft.Tree.WeightOf(id) ?? 0, name, location);
    }

    /// <summary>
    /// Adds an item at the lowest level the location names, making the buckets it names that do not exist, up to one that does.
    /// </summary>
    /// <exception cref="CrushException">
    /// A type is unknown, a bucket has another type, the link would make a loop, or the item is there already.
    /// </exception>
    private void AddItem(int item, uint weight, string name, IReadOnlyList<CrushLocation> location)
    {
        Require(item, location);
        if (item >= 0 && !_draft.Devices.ContainsKey(item))
        {
            RequireFreeName(name);
            _draft.Put(new CrushDevice(item, name));
        }

        int at = item;
        foreach ((int type, string parentName) in ByLevel(location))
        {
            int? parent = _draft.Tree.FindItem(parentName);
            int id = parent ?? CreateBucket(parentName, type, BucketAlgorithm.Straw2);
            Append(id, at);
            at = id;
            if (parent is not null)
            {
                break;
            }
        }

        SetWeightUnder(location, item, weight);
        _draft.RebuildShadows();
    }

    /// <summary>Says whether the lowest named level of the location holds the item.</summary>
    private bool IsAt(int item, IReadOnlyList<CrushLocation> location)
    {
        foreach ((int type, string name) in ByLevel(location))
        {
            return _draft.Tree.FindItem(name) is int id && id < 0 && _draft.Buckets[id].Type == type
                && _draft.Buckets[id].IndexOf(item) >= 0;
        }

        return false;
    }

    /// <summary>Takes a device out of the map, or an empty bucket. <c>osd crush rm</c>.</summary>
    /// <exception cref="CrushException">The bucket is not empty, or a rule takes it.</exception>
    public void Remove(string name)
    {
        int id = _draft.RequireItem(name);
        if (id < 0)
        {
            RequireRemovable(id, name);
        }

        Unlink(id);
        Forget(id);
        _draft.RebuildShadows();
    }

    /// <summary>
    /// Takes an item out of one parent, and out of the map if that was the last. <c>osd crush unlink</c>, or <c>rm NAME ANCESTOR</c>.
    /// </summary>
    public void RemoveFrom(string name, string ancestor)
    {
        int id = _draft.RequireItem(name);
        int parent = _draft.RequireBucket(ancestor);
        if (_draft.Buckets[parent].IndexOf(id) < 0)
        {
            throw new CrushException(ErrorCode.CrushLocationInvalid, $"'{ancestor}' does not hold '{name}'");
        }

        Detach(parent, id);
        if (id >= 0 && _draft.Tree.RealParentsOf(id).IsEmpty)
        {
            Forget(id);
        }

        _draft.RebuildShadows();
    }

    /// <summary>Exchanges what two buckets hold, and their names; ids and places stay. <c>osd crush swap-bucket</c>.</summary>
    public void SwapBuckets(string source, string target)
    {
        int a = _draft.RequireBucket(source);
        int b = _draft.RequireBucket(target);
        if (_draft.Tree.IsInSubtree(a, b) || _draft.Tree.IsInSubtree(b, a))
        {
            throw new CrushException(ErrorCode.InvalidArgument, $"'{source}' and '{target}' cannot be swapped: one is inside the other");
        }

        ImmutableArray<CrushItem> ofA = _draft.Buckets[a].Items;
        ImmutableArray<CrushItem> ofB = _draft.Buckets[b].Items;
        Clear(a);
        Clear(b);
        Fill(a, ofB);
        Fill(b, ofA);
        _draft.Put(_draft.Buckets[a] with { Name = target });
        _draft.Put(_draft.Buckets[b] with { Name = source });
        _draft.RebuildShadows();

        void Clear(int id)
        {
            foreach (CrushItem item in _draft.Buckets[id].Items)
            {
                Detach(id, item.Id);
            }
        }

        void Fill(int id, ImmutableArray<CrushItem> items)
        {
            foreach (CrushItem item in items)
            {
                Append(id, item.Id);
                SetWeightIn(id, item.Id, item.Weight);
            }
        }
    }

    private void RequireRemovable(int id, string name)
    {
        if (_draft.Tree.IsShadow(id))
        {
            throw new CrushException(ErrorCode.InvalidArgument, $"'{name}' is a shadow of a device class: it goes when the class does");
        }

        if (!_draft.Buckets[id].Items.IsEmpty)
        {
            throw new CrushException(ErrorCode.NotEmpty, $"bucket '{name}' is not empty");
        }

        foreach (CrushRule rule in _draft.Rules.Values)
        {
            if (rule.Steps.Any(s => s.Op == CrushOp.Take
                && (s.Arg1 == id || _draft.Shadows.Any(p => p.Key.Bucket == id && p.Value == s.Arg1))))
            {
                throw new CrushException(ErrorCode.InUse, $"bucket '{name}' is in use by rule '{rule.Name}'");
            }
        }
    }

    private void Forget(int id)
    {
        if (id >= 0)
        {
            _draft.RemoveDevice(id);
        }
        else
        {
            _draft.Buckets = _draft.Buckets.Remove(id);
            WeightSets.RemoveBucket(id);
        }
    }

    // This takes the item out of each real parent. The shadows follow when they are rebuilt.
    private void Unlink(int id)
    {
        foreach (int parent in _draft.Tree.RealParentsOf(id))
        {
            Detach(parent, id);
        }
    }

    private void Append(int parent, int item)
    {
        CrushBucket bucket = _draft.Buckets[parent];
        if (bucket.Algorithm == BucketAlgorithm.Uniform && !bucket.Items.IsEmpty)
        {
            // A uniform bucket has one weight for all items, so the new item gets that weight.
            _draft.Put(bucket with { Items = bucket.Items.Add(new CrushItem(item, bucket.Items[0].Weight)) });
        }
        else
        {
            _draft.Put(bucket with { Items = bucket.Items.Add(new CrushItem(item, 0)) });
        }

        WeightSets.AddItem(parent, item);
    }

    private void Detach(int parent, int item)
    {
        int index = _draft.Buckets[parent].IndexOf(item);
        if (_draft.Buckets[parent].Algorithm != BucketAlgorithm.Uniform)
        {
            SetWeightIn(parent, item, 0);
        }

        _draft.Put(_draft.Buckets[parent] with { Items = _draft.Buckets[parent].Items.RemoveAt(index) });
        WeightSets.RemoveItem(parent, index);
        CarryUp(parent);
    }

    /// <summary>Returns the levels of a location from the lowest type up, as Ceph walks them.</summary>
    private IEnumerable<(int Type, string Name)> ByLevel(IReadOnlyList<CrushLocation> location) =>
        location.Select(l => (Type: _draft.RequireType(l.Type), l.Name)).Where(l => l.Type != 0).OrderBy(l => l.Type).ToList();

    private void Require(int item, IReadOnlyList<CrushLocation> location, bool moving = false)
    {
        bool any = false;
        HashSet<string> below = [_draft.Tree.NameOf(item)];
        foreach ((int type, string name) in ByLevel(location))
        {
            any = true;
            // A bucket created for one level would be found again for the next, and would contain itself.
            if (!below.Add(name))
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid,
                    $"'{name}' cannot be put under '{name}': every bucket and device has a name of its own");
            }

            if (_draft.Tree.FindItem(name) is not int id)
            {
                if (!IsValidName(name))
                {
                    throw new CrushException(ErrorCode.InvalidName, $"'{name}' is not a valid name: use letters, digits, '-', '_' and '.'");
                }

                continue;
            }

            if (id >= 0 || _draft.Buckets[id].Type != type)
            {
                throw new CrushException(
                    ErrorCode.InvalidArgument, $"'{name}' is of type '{_draft.Tree.TypeNameOf(id)}', not '{_draft.Types[type]}'");
            }

            if (_draft.Tree.IsInSubtree(item, id))
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid, $"'{_draft.Tree.NameOf(item)}' cannot be put under '{name}': '{name}' is in it");
            }

            // A host that moves into a new rack below the root it is in leaves that root first.
            if (!moving && _draft.Buckets[id].IndexOf(item) >= 0)
            {
                throw new CrushException(ErrorCode.CrushLocationInvalid, $"'{_draft.Tree.NameOf(item)}' is already in '{name}'");
            }

            break;
        }

        if (!any)
        {
            throw new CrushException(ErrorCode.CrushLocationInvalid, "the location names no bucket: give one, as in root=default host=a");
        }
    }
}

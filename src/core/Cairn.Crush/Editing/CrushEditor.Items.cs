using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

public sealed partial class CrushEditor
{
    /// <summary>
    /// Creates a device at a location, or moves it there and keeps its weight, like <c>osd crush create-or-move</c>.
    /// </summary>
    /// <returns>Whether anything changed.</returns>
    /// <exception cref="CrushException">The location is not valid. See <see cref="AddItem"/>.</exception>
    public bool CreateOrMoveDevice(int osd, uint weight, IReadOnlyList<CrushLocation> location, string? name = null)
    {
        if (IsAtLocation(osd, location))
        {
            return false;
        }

        if (_draft.Tree.GetWeight(osd) is uint currentWeight)
        {
            weight = currentWeight;
            Unlink(osd);
        }

        AddItem(osd, weight, name ?? _draft.Tree.GetName(osd), location);
        return true;
    }

    /// <summary>
    /// Adds or moves a device to a location and sets its weight, like <c>osd crush set</c> and <c>osd crush add</c>.
    /// </summary>
    public void SetDevice(int osd, uint weight, IReadOnlyList<CrushLocation> location, string? name = null)
    {
        if (IsAtLocation(osd, location))
        {
            Reweight(osd, weight);
            return;
        }

        Unlink(osd);
        AddItem(osd, weight, name ?? _draft.Tree.GetName(osd), location);
    }

    /// <summary>Moves a bucket and its subtree to another location, like <c>osd crush move</c>.</summary>
    public void Move(string name, IReadOnlyList<CrushLocation> location)
    {
        int id = _draft.GetItemId(name);
        uint weight = _draft.Tree.GetWeight(id) ?? 0;
        if (IsAtLocation(id, location))
        {
            return;
        }

        ValidateLocation(id, location, moving: true); // Validate before unlinking it.
        Unlink(id);
        AddItem(id, id < 0 ? _draft.Buckets[id].Weight : weight, name, location);
    }

    /// <summary>Links a bucket under an additional parent, like <c>osd crush link</c>.</summary>
    public void Link(string name, IReadOnlyList<CrushLocation> location)
    {
        int id = _draft.GetItemId(name);
        AddItem(id, _draft.Tree.GetWeight(id) ?? 0, name, location);
    }

    /// <summary>
    /// Adds an item at the lowest level of the location, creating missing buckets up to the first one that exists.
    /// </summary>
    /// <exception cref="CrushException">
    /// A type is unknown, a bucket has a different type, the link would create a cycle, or the item is already there.
    /// </exception>
    private void AddItem(int item, uint weight, string name, IReadOnlyList<CrushLocation> location)
    {
        ValidateLocation(item, location);
        if (item >= 0 && !_draft.Devices.ContainsKey(item))
        {
            RequireUnusedName(name);
            _draft.AddOrUpdate(new CrushDevice(item, name));
        }

        int at = item;
        foreach ((int type, string parentName) in SortByLevel(location))
        {
            int? parent = _draft.Tree.FindItem(parentName);
            int id = parent ?? CreateBucket(parentName, type, BucketAlgorithm.Straw2);
            AppendToBucket(id, at);
            at = id;
            if (parent is not null)
            {
                break;
            }
        }

        SetWeightAtLocation(location, item, weight);
        _draft.RebuildShadowTrees();
    }

    /// <summary>Whether the lowest level of the location contains the item.</summary>
    private bool IsAtLocation(int item, IReadOnlyList<CrushLocation> location)
    {
        foreach ((int type, string name) in SortByLevel(location))
        {
            return _draft.Tree.FindItem(name) is int id
                && id < 0
                && _draft.Buckets[id].Type == type
                && _draft.Buckets[id].IndexOf(item) >= 0;
        }

        return false;
    }

    /// <summary>Removes a device or an empty bucket from the map, like <c>osd crush rm</c>.</summary>
    /// <exception cref="CrushException">The bucket is not empty, or a rule uses it.</exception>
    public void Remove(string name)
    {
        int id = _draft.GetItemId(name);
        if (id < 0)
        {
            RequireRemovable(id, name);
        }

        Unlink(id);
        RemoveFromMap(id);
        _draft.RebuildShadowTrees();
    }

    /// <summary>
    /// Removes an item from one parent, and from the map if that was its last parent, like <c>osd crush unlink</c> or
    /// <c>rm NAME ANCESTOR</c>.
    /// </summary>
    public void UnlinkFromParent(string name, string ancestor)
    {
        int id = _draft.GetItemId(name);
        int parent = _draft.GetBucketId(ancestor);
        if (_draft.Buckets[parent].IndexOf(id) < 0)
        {
            throw new CrushException(ErrorCode.CrushLocationInvalid, $"bucket '{ancestor}' does not contain '{name}'");
        }

        RemoveFromBucket(parent, id);
        if (id >= 0 && _draft.Tree.GetParents(id).IsEmpty)
        {
            RemoveFromMap(id);
        }

        _draft.RebuildShadowTrees();
    }

    /// <summary>
    /// Swaps the contents and names of two buckets, like <c>osd crush swap-bucket</c>. Their ids and locations do not
    /// change.
    /// </summary>
    public void SwapBuckets(string source, string target)
    {
        int a = _draft.GetBucketId(source);
        int b = _draft.GetBucketId(target);
        if (_draft.Tree.IsInSubtree(a, b) || _draft.Tree.IsInSubtree(b, a))
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"cannot swap '{source}' and '{target}': one contains the other"
            );
        }

        ImmutableArray<CrushItem> ofA = _draft.Buckets[a].Items;
        ImmutableArray<CrushItem> ofB = _draft.Buckets[b].Items;
        Clear(a);
        Clear(b);
        Fill(a, ofB);
        Fill(b, ofA);
        _draft.AddOrUpdate(_draft.Buckets[a] with { Name = target });
        _draft.AddOrUpdate(_draft.Buckets[b] with { Name = source });
        _draft.RebuildShadowTrees();

        void Clear(int id)
        {
            foreach (CrushItem item in _draft.Buckets[id].Items)
            {
                RemoveFromBucket(id, item.Id);
            }
        }

        void Fill(int id, ImmutableArray<CrushItem> items)
        {
            foreach (CrushItem item in items)
            {
                AppendToBucket(id, item.Id);
                SetAndPropagateWeight(id, item.Id, item.Weight);
            }
        }
    }

    private void RequireRemovable(int id, string name)
    {
        if (_draft.Tree.IsShadow(id))
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"cannot remove '{name}': it is a shadow bucket, which is removed with its device class"
            );
        }

        if (!_draft.Buckets[id].Items.IsEmpty)
        {
            throw new CrushException(ErrorCode.NotEmpty, $"bucket '{name}' is not empty");
        }

        foreach (CrushRule rule in _draft.Rules.Values)
        {
            if (
                rule.Steps.Any(s =>
                    s.Op == CrushOp.Take
                    && (s.Arg1 == id || _draft.Shadows.Any(p => p.Key.Bucket == id && p.Value == s.Arg1))
                )
            )
            {
                throw new CrushException(ErrorCode.InUse, $"bucket '{name}' is in use by rule '{rule.Name}'");
            }
        }
    }

    private void RemoveFromMap(int id)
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

    // Removes the item from each regular parent. The shadow trees are updated when they are rebuilt.
    private void Unlink(int id)
    {
        foreach (int parent in _draft.Tree.GetParents(id))
        {
            RemoveFromBucket(parent, id);
        }
    }

    private void AppendToBucket(int parent, int item)
    {
        CrushBucket bucket = _draft.Buckets[parent];
        if (bucket.Algorithm == BucketAlgorithm.Uniform && !bucket.Items.IsEmpty)
        {
            // A uniform bucket has one weight for all items, so the new item gets that weight.
            _draft.AddOrUpdate(bucket with { Items = bucket.Items.Add(new CrushItem(item, bucket.Items[0].Weight)) });
        }
        else
        {
            _draft.AddOrUpdate(bucket with { Items = bucket.Items.Add(new CrushItem(item, 0)) });
        }

        WeightSets.AddItem(parent, item);
    }

    private void RemoveFromBucket(int parent, int item)
    {
        int index = _draft.Buckets[parent].IndexOf(item);
        if (_draft.Buckets[parent].Algorithm != BucketAlgorithm.Uniform)
        {
            SetAndPropagateWeight(parent, item, 0);
        }

        _draft.AddOrUpdate(_draft.Buckets[parent] with { Items = _draft.Buckets[parent].Items.RemoveAt(index) });
        WeightSets.RemoveItem(parent, index);
        PropagateWeight(parent);
    }

    /// <summary>
    /// Returns the levels of a location from the lowest type up, in the order in which Ceph processes them.
    /// </summary>
    private IEnumerable<(int Type, string Name)> SortByLevel(IReadOnlyList<CrushLocation> location) =>
        location
            .Select(l => (Type: _draft.GetTypeId(l.Type), l.Name))
            .Where(l => l.Type != 0)
            .OrderBy(l => l.Type)
            .ToList();

    private void ValidateLocation(int item, IReadOnlyList<CrushLocation> location, bool moving = false)
    {
        bool any = false;
        HashSet<string> below = [_draft.Tree.GetName(item)];
        foreach ((int type, string name) in SortByLevel(location))
        {
            any = true;
            // A bucket created for one level would be found again for the next, and would contain itself.
            if (!below.Add(name))
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid,
                    $"cannot place '{name}' under '{name}': bucket and device names must be unique"
                );
            }

            if (_draft.Tree.FindItem(name) is not int id)
            {
                if (!IsValidName(name))
                {
                    throw new CrushException(
                        ErrorCode.InvalidName,
                        $"invalid name '{name}': use only letters, digits, '-', '_' and '.'"
                    );
                }

                continue;
            }

            if (id >= 0 || _draft.Buckets[id].Type != type)
            {
                throw new CrushException(
                    ErrorCode.InvalidArgument,
                    $"'{name}' has type '{_draft.Tree.GetTypeName(id)}', not '{_draft.Types[type]}'"
                );
            }

            if (_draft.Tree.IsInSubtree(item, id))
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid,
                    $"cannot place '{_draft.Tree.GetName(item)}' under its own descendant '{name}'"
                );
            }

            // A host that moves into a new rack below its current root is unlinked from that root first.
            if (!moving && _draft.Buckets[id].IndexOf(item) >= 0)
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid,
                    $"'{_draft.Tree.GetName(item)}' is already in '{name}'"
                );
            }

            break;
        }

        if (!any)
        {
            throw new CrushException(
                ErrorCode.CrushLocationInvalid,
                "the CRUSH location does not specify a bucket; expected a location such as root=default host=a"
            );
        }
    }
}

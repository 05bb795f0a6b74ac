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

        uint? currentWeight = _draft.Tree.GetWeight(osd);
        if (currentWeight is not null)
        {
            weight = currentWeight.Value;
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
        uint oldWeight = _draft.Tree.GetWeight(id) ?? 0;
        if (IsAtLocation(id, location))
        {
            return;
        }

        // The location is validated first, so that an invalid one does not leave the item unlinked.
        ValidateLocation(id, location);

        // The item is unlinked before it is added, because the new location may include its current parent.
        Unlink(id);

        // A device keeps the weight that it had in its old parent, whereas a bucket weighs as much as its items.
        bool isBucket = id < 0;
        uint newWeight = isBucket ? _draft.Buckets[id].Weight : oldWeight;
        AddItem(id, newWeight, name, location);
    }

    /// <summary>Links a bucket under an additional parent, like <c>osd crush link</c>.</summary>
    public void Link(string name, IReadOnlyList<CrushLocation> location)
    {
        int id = _draft.GetItemId(name);
        uint weight = _draft.Tree.GetWeight(id) ?? 0;
        AddItem(id, weight, name, location);
    }

    /// <summary>
    /// Adds an item at the lowest level of the location, creating missing buckets up to the first one that exists.
    /// </summary>
    /// <exception cref="CrushException">
    /// A type is unknown, a bucket has a different type, the link would create a cycle, or the item is already there.
    /// </exception>
    private void AddItem(int item, uint weight, string name, IReadOnlyList<CrushLocation> location)
    {
        // The validation also returns the lowest bucket of the location that already exists.
        CrushBucket? existingBucket = ValidateLocation(item, location);
        if (existingBucket is not null && existingBucket.IndexOf(item) >= 0)
        {
            throw new CrushException(
                ErrorCode.CrushLocationInvalid,
                $"'{_draft.Tree.GetName(item)}' is already in '{existingBucket.Name}'"
            );
        }

        // Devices have ids from 0 up, and buckets have negative ones.
        bool isNewDevice = item >= 0 && !_draft.Devices.ContainsKey(item);
        if (isNewDevice)
        {
            RequireUnusedName(name);
            _draft.AddOrUpdate(new CrushDevice(item, name));
        }

        // This creates the missing buckets. The shadow trees, which are per-class copies of the hierarchy, follow suit.
        AttachAtLocation(item, location);
        SetWeightAtLocation(location, item, weight);
        _draft.RebuildShadowTrees();
    }

    /// <summary>
    /// Connects an item to the hierarchy. Going up the location, each missing bucket is created and receives the one
    /// below it, until a bucket already exists.
    /// </summary>
    private void AttachAtLocation(int item, IReadOnlyList<CrushLocation> location)
    {
        int child = item;
        foreach (LocationLevel level in SortByLevel(location))
        {
            int? existingParent = _draft.Tree.FindItem(level.Name);
            if (existingParent is not null)
            {
                AppendToBucket(existingParent.Value, child);
                return;
            }

            int newParent = CreateBucket(level.Name, level.Type, BucketAlgorithm.Straw2);
            AppendToBucket(newParent, child);
            child = newParent;
        }
    }

    /// <summary>Whether the lowest level of the location contains the item.</summary>
    private bool IsAtLocation(int item, IReadOnlyList<CrushLocation> location)
    {
        List<LocationLevel> levels = SortByLevel(location);
        if (levels.Count == 0)
        {
            return false;
        }

        LocationLevel lowest = levels[0];
        CrushBucket? bucket = _draft.Tree.FindBucket(lowest.Name);
        return bucket is not null && bucket.Type == lowest.Type && bucket.IndexOf(item) >= 0;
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
        int sourceId = _draft.GetBucketId(source);
        int targetId = _draft.GetBucketId(target);
        if (_draft.Tree.IsInSubtree(sourceId, targetId) || _draft.Tree.IsInSubtree(targetId, sourceId))
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"cannot swap '{source}' and '{target}': one contains the other"
            );
        }

        ImmutableArray<CrushItem> sourceItems = _draft.Buckets[sourceId].Items;
        ImmutableArray<CrushItem> targetItems = _draft.Buckets[targetId].Items;
        ClearBucket(sourceId);
        ClearBucket(targetId);
        FillBucket(sourceId, targetItems);
        FillBucket(targetId, sourceItems);

        _draft.AddOrUpdate(_draft.Buckets[sourceId] with { Name = target });
        _draft.AddOrUpdate(_draft.Buckets[targetId] with { Name = source });
        _draft.RebuildShadowTrees();
    }

    private void ClearBucket(int id)
    {
        foreach (CrushItem item in _draft.Buckets[id].Items)
        {
            RemoveFromBucket(id, item.Id);
        }
    }

    private void FillBucket(int id, ImmutableArray<CrushItem> items)
    {
        foreach (CrushItem item in items)
        {
            AppendToBucket(id, item.Id);
            SetAndPropagateWeight(id, item.Id, item.Weight);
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
            if (rule.Steps.Any(step => TakesBucket(step, id)))
            {
                throw new CrushException(ErrorCode.InUse, $"bucket '{name}' is in use by rule '{rule.Name}'");
            }
        }
    }

    /// <summary>Whether the step takes the bucket or one of its shadow buckets.</summary>
    private bool TakesBucket(CrushStep step, int bucket)
    {
        if (step.Op != CrushOp.Take)
        {
            return false;
        }

        int taken = step.Arg1;
        return taken == bucket || _draft.Shadows.Any(shadow => shadow.Key.Bucket == bucket && shadow.Value == taken);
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

    /// <summary>
    /// Removes the item from each regular parent. The shadow trees are updated when they are rebuilt.
    /// </summary>
    private void Unlink(int id)
    {
        foreach (int parent in _draft.Tree.GetParents(id))
        {
            RemoveFromBucket(parent, id);
        }
    }

    /// <summary>Appends an item to a bucket. The caller sets its weight afterward.</summary>
    private void AppendToBucket(int parent, int item)
    {
        CrushBucket bucket = _draft.Buckets[parent];

        // A uniform bucket has one weight for all items, so the new item gets that weight.
        bool hasCommonWeight = bucket.Algorithm == BucketAlgorithm.Uniform && !bucket.Items.IsEmpty;
        uint weight = hasCommonWeight ? bucket.Items[0].Weight : 0;

        _draft.AddOrUpdate(bucket with { Items = bucket.Items.Add(new CrushItem(item, weight)) });
        WeightSets.AddItem(parent, item);
    }

    private void RemoveFromBucket(int parent, int item)
    {
        int index = _draft.Buckets[parent].IndexOf(item);
        if (_draft.Buckets[parent].Algorithm != BucketAlgorithm.Uniform)
        {
            SetAndPropagateWeight(parent, item, 0);
        }

        CrushBucket bucket = _draft.Buckets[parent];
        _draft.AddOrUpdate(bucket with { Items = bucket.Items.RemoveAt(index) });
        WeightSets.RemoveItem(parent, index);
        PropagateWeight(parent);
    }

    /// <summary>
    /// Returns the levels of a location from the lowest type up, in the order in which Ceph processes them.
    /// </summary>
    private List<LocationLevel> SortByLevel(IReadOnlyList<CrushLocation> location)
    {
        List<LocationLevel> levels = [];
        foreach (CrushLocation part in location)
        {
            int type = _draft.GetTypeId(part.Type);
            bool isDeviceType = type == 0;
            if (!isDeviceType)
            {
                levels.Add(new LocationLevel(type, part.Name));
            }
        }

        return [.. levels.OrderBy(level => level.Type)];
    }

    /// <summary>
    /// Checks that an item can be placed at a location, such as <c>host=a rack=b</c>. It goes from the lowest level up,
    /// and stops at the first bucket that exists.
    /// </summary>
    /// <returns>
    /// The lowest bucket of the location that already exists, or null if all of them must be created.
    /// </returns>
    private CrushBucket? ValidateLocation(int item, IReadOnlyList<CrushLocation> location)
    {
        HashSet<string> namesBelow = [_draft.Tree.GetName(item)];
        List<LocationLevel> levels = SortByLevel(location);
        if (levels.Count == 0)
        {
            throw new CrushException(
                ErrorCode.CrushLocationInvalid,
                "the CRUSH location does not specify a bucket; expected a location such as root=default host=a"
            );
        }

        foreach (LocationLevel level in levels)
        {
            // A name that repeats the item's or a lower level's would make a bucket contain itself.
            if (!namesBelow.Add(level.Name))
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid,
                    $"cannot place '{level.Name}' under '{level.Name}': bucket and device names must be unique"
                );
            }

            int? existing = _draft.Tree.FindItem(level.Name);
            if (existing is not null)
            {
                ValidateExistingLevel(item, level, existing.Value);
                return _draft.Buckets[existing.Value];
            }

            RequireValidName(level.Name);
        }

        return null;
    }

    /// <summary>
    /// Checks that the existing item that a level names is a bucket of that type, and not below the item to place.
    /// </summary>
    private void ValidateExistingLevel(int item, LocationLevel level, int existing)
    {
        if (existing >= 0 || _draft.Buckets[existing].Type != level.Type)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"'{level.Name}' has type '{_draft.Tree.GetTypeName(existing)}', not '{_draft.Types[level.Type]}'"
            );
        }

        if (_draft.Tree.IsInSubtree(item, existing))
        {
            throw new CrushException(
                ErrorCode.CrushLocationInvalid,
                $"cannot place '{_draft.Tree.GetName(item)}' under its own descendant '{level.Name}'"
            );
        }
    }

    /// <summary>A <see cref="CrushLocation"/> whose type has been resolved to its id.</summary>
    private readonly record struct LocationLevel(int Type, string Name);
}

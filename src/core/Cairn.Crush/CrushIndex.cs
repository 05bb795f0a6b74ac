using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>
/// An index of the names and parents of all items in a map. Building it takes time proportional to the map's size, and
/// one edit produces a dozen intermediate maps, so the next map's index is this one with the few differences layered on
/// top.
/// </summary>
/// <remarks>
/// An index records exactly which devices and buckets it describes. After a change that it was not notified of or
/// cannot apply, it no longer matches any map, and a new one is built. A stale index therefore costs time, but never
/// gives a wrong result.
/// </remarks>
internal sealed record CrushIndex
{
    /// <summary>With more differences than this, lookups are faster in a rebuilt index.</summary>
    private const int MaxDifferences = 1024;

    private readonly Dictionary<string, int> _ids = new(StringComparer.Ordinal);
    private readonly Dictionary<int, int[]> _parents = [];

    public CrushIndex(CrushMap map)
    {
        Devices = map.Devices;
        Buckets = map.Buckets;

        foreach (CrushDevice device in map.Devices.Values)
        {
            _ids[device.Name] = device.Id;
        }

        foreach (CrushBucket bucket in map.Buckets.Values)
        {
            _ids[bucket.Name] = bucket.Id;
            foreach (CrushItem item in bucket.Items)
            {
                _parents[item.Id] = [.. GetParents(item.Id), bucket.Id];
            }
        }
    }

    /// <summary>
    /// The map whose shadow trees were built last, if all edits since then are known. They are in
    /// <see cref="EditedBuckets"/>.
    /// </summary>
    public ShadowTreeBaseline? Baseline { get; init; }

    /// <summary>The buckets that have changed since <see cref="Baseline"/>, or hold a device that has.</summary>
    public ImmutableHashSet<int> EditedBuckets { get; init; } = [];

    private ImmutableSortedDictionary<int, CrushDevice> Devices { get; init; }

    private ImmutableSortedDictionary<int, CrushBucket> Buckets { get; init; }

    /// <summary>The names added since the index was built. A null id marks a removed device.</summary>
    private ImmutableDictionary<string, int?> NewIds { get; init; } = ImmutableDictionary<string, int?>.Empty;

    /// <summary>The complete list of parents of each item whose parents changed since the index was built.</summary>
    private ImmutableDictionary<int, int[]> NewParents { get; init; } = ImmutableDictionary<int, int[]>.Empty;

    /// <summary>Whether so many differences have accumulated that the index should be rebuilt.</summary>
    public bool NeedsRebuild => NewIds.Count + NewParents.Count > MaxDifferences;

    /// <summary>Whether this index describes exactly the devices and buckets of the map.</summary>
    public bool Matches(CrushMap map) => ReferenceEquals(Devices, map.Devices) && ReferenceEquals(Buckets, map.Buckets);

    /// <summary>Returns the id of the device or bucket with this name, or null.</summary>
    public int? Find(string name)
    {
        if (NewIds.TryGetValue(name, out int? newId))
        {
            return newId;
        }

        return _ids.TryGetValue(name, out int id) ? id : null;
    }

    /// <summary>Returns the buckets that hold an item, including shadow buckets, by ascending id.</summary>
    public int[] GetParents(int id)
    {
        if (!NewParents.IsEmpty && NewParents.TryGetValue(id, out int[]? newParents))
        {
            return newParents;
        }

        return _parents.TryGetValue(id, out int[]? parents) ? parents : [];
    }

    /// <summary>
    /// Returns this index with one device added or changed, and the buckets that contain it marked as edited.
    /// </summary>
    /// <returns>
    /// Null if the index must be rebuilt instead: it does not describe <paramref name="before"/>, or the device was
    /// renamed, or another item has its name.
    /// </returns>
    public CrushIndex? Update(
        ImmutableSortedDictionary<int, CrushDevice> before,
        ImmutableSortedDictionary<int, CrushDevice> after,
        CrushDevice device
    )
    {
        if (!ReferenceEquals(before, Devices))
        {
            return null;
        }

        // NewIds holds the name changes since the index was built. WithName returns null for a rename or a name clash.
        string? oldName = before.GetValueOrDefault(device.Id)?.Name;
        ImmutableDictionary<string, int?>? newIds = WithName(oldName, device.Name, device.Id);
        if (newIds is null)
        {
            return null;
        }

        // Shadow buckets, which are generated copies of the regular ones for each device class, are left out.
        IEnumerable<int> regularParents = GetParents(device.Id).Where(IsRegularBucket);
        return this with { Devices = after, NewIds = newIds, EditedBuckets = EditedBuckets.Union(regularParents) };
    }

    /// <summary>Returns this index without a device that was removed from the map.</summary>
    /// <returns>
    /// Null if the index must be rebuilt instead: it does not describe <paramref name="before"/>, or the device is
    /// unknown or still in a bucket.
    /// </returns>
    public CrushIndex? WithoutDevice(
        ImmutableSortedDictionary<int, CrushDevice> before,
        ImmutableSortedDictionary<int, CrushDevice> after,
        int id
    )
    {
        if (!ReferenceEquals(before, Devices) || !before.TryGetValue(id, out CrushDevice? device))
        {
            return null;
        }

        // Shadow buckets, which are generated copies of the regular ones for each device class, do not count.
        bool isStillInBucket = GetParents(id).Any(IsRegularBucket);
        if (isStillInBucket)
        {
            return null;
        }

        // NewIds overrides the name table that the index was built with. A null id marks the name as removed.
        return this with
        {
            Devices = after,
            NewIds = NewIds.SetItem(device.Name, null),
        };
    }

    /// <summary>Applies buckets that are new or whose weights or items have changed.</summary>
    /// <returns>Null if the change cannot be applied incrementally.</returns>
    public CrushIndex? Update(
        ImmutableSortedDictionary<int, CrushBucket> before,
        ImmutableSortedDictionary<int, CrushBucket> after,
        params IEnumerable<CrushBucket> changed
    )
    {
        CrushIndex? next = ReferenceEquals(before, Buckets) ? this with { Buckets = after } : null;
        foreach (CrushBucket bucket in changed)
        {
            next = next?.WithBucket(before.GetValueOrDefault(bucket.Id), bucket);
        }

        return next;
    }

    /// <summary>Returns this index with a bucket added, or replaced if <paramref name="old"/> is not null.</summary>
    /// <returns>Null if the bucket was renamed or another item has its name. The index must then be rebuilt.</returns>
    private CrushIndex? WithBucket(CrushBucket? old, CrushBucket bucket)
    {
        // NewIds holds the name changes since the index was built. A null id in it marks a removed name.
        ImmutableDictionary<string, int?>? newIds = WithName(old?.Name, bucket.Name, bucket.Id);
        if (newIds is null)
        {
            return null;
        }

        // The spans start as the entire old and new lists. Trimming their common prefix and suffix leaves the items
        // whose parents may have changed.
        ReadOnlySpan<CrushItem> removed = old is null ? [] : old.Items.AsSpan();
        ReadOnlySpan<CrushItem> added = bucket.Items.AsSpan();
        TrimCommonEnds(ref removed, ref added);

        CrushIndex next = this with { NewIds = newIds, EditedBuckets = EditedBuckets.Add(bucket.Id) };
        foreach (CrushItem item in removed)
        {
            next = next.WithoutParent(item.Id, bucket.Id);
        }

        foreach (CrushItem item in added)
        {
            next = next.WithParent(item.Id, bucket.Id);
        }

        return next;
    }

    private CrushIndex WithoutParent(int item, int parent)
    {
        List<int> parents = [.. GetParents(item)];
        parents.Remove(parent);
        return WithParents(item, parents);
    }

    private CrushIndex WithParent(int item, int parent)
    {
        IEnumerable<int> parents = GetParents(item).Append(parent).Order();
        return WithParents(item, parents);
    }

    /// <summary>
    /// Skips the items at the start and at the end that have the same ids in both lists. An edit adds or removes one
    /// item, so little remains.
    /// </summary>
    private static void TrimCommonEnds(ref ReadOnlySpan<CrushItem> left, ref ReadOnlySpan<CrushItem> right)
    {
        while (!left.IsEmpty && !right.IsEmpty && left[0].Id == right[0].Id)
        {
            left = left[1..];
            right = right[1..];
        }

        while (!left.IsEmpty && !right.IsEmpty && left[^1].Id == right[^1].Id)
        {
            left = left[..^1];
            right = right[..^1];
        }
    }

    private CrushIndex WithParents(int item, IEnumerable<int> parents) =>
        this with
        {
            NewParents = NewParents.SetItem(item, [.. parents]),
        };

    /// <summary>Returns <see cref="NewIds"/> with the name of an item that was added or changed.</summary>
    /// <returns>Null if the item was renamed or another item has its name.</returns>
    private ImmutableDictionary<string, int?>? WithName(string? oldName, string name, int id)
    {
        if (oldName == name)
        {
            return NewIds;
        }

        bool wasRenamed = oldName is not null;
        if (wasRenamed || Find(name) is not null)
        {
            return null;
        }

        return NewIds.SetItem(name, id);
    }

    private bool IsRegularBucket(int bucket) => Baseline is null || !Baseline.ShadowIds.Contains(bucket);
}

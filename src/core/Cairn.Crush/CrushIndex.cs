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
        (Devices, Buckets) = (map.Devices, map.Buckets);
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

    private ImmutableDictionary<int, int[]> NewParents { get; init; } = ImmutableDictionary<int, int[]>.Empty;

    /// <summary>Whether so many differences have accumulated that the index should be rebuilt.</summary>
    public bool NeedsRebuild => NewIds.Count + NewParents.Count > MaxDifferences;

    public bool Matches(CrushMap map) => ReferenceEquals(Devices, map.Devices) && ReferenceEquals(Buckets, map.Buckets);

    public int? Find(string name) =>
        NewIds.TryGetValue(name, out int? now) ? now
        : _ids.TryGetValue(name, out int id) ? id
        : null;

    /// <summary>Returns the buckets that hold an item, including shadow buckets, by ascending id.</summary>
    public int[] GetParents(int id) =>
        (!NewParents.IsEmpty && NewParents.TryGetValue(id, out int[]? parents)) || _parents.TryGetValue(id, out parents)
            ? parents
            : [];

    /// <summary>Applies a change to one device.</summary>
    /// <returns>Null if the change cannot be applied incrementally.</returns>
    public CrushIndex? Update(
        ImmutableSortedDictionary<int, CrushDevice> before,
        ImmutableSortedDictionary<int, CrushDevice> after,
        CrushDevice device
    ) =>
        ReferenceEquals(before, Devices)
        && WithName(before.GetValueOrDefault(device.Id)?.Name, device.Name, device.Id) is { } ids
            ? this with
            {
                Devices = after,
                NewIds = ids,
                EditedBuckets = EditedBuckets.Union(GetParents(device.Id).Where(IsRegularBucket)),
            }
            : null;

    /// <summary>Applies the removal of a device.</summary>
    /// <returns>Null if the change cannot be applied incrementally.</returns>
    public CrushIndex? WithoutDevice(
        ImmutableSortedDictionary<int, CrushDevice> before,
        ImmutableSortedDictionary<int, CrushDevice> after,
        int id
    ) =>
        ReferenceEquals(before, Devices)
        && before.TryGetValue(id, out CrushDevice? device)
        && !GetParents(id).Any(IsRegularBucket)
            ? this with
            {
                Devices = after,
                NewIds = NewIds.SetItem(device.Name, null),
            }
            : null;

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

    private CrushIndex? WithBucket(CrushBucket? old, CrushBucket bucket)
    {
        if (WithName(old?.Name, bucket.Name, bucket.Id) is not { } ids)
        {
            return null;
        }

        // An edit adds or removes one item, so little remains after skipping the common prefix and suffix.
        ReadOnlySpan<CrushItem> removed = old is null ? [] : old.Items.AsSpan();
        ReadOnlySpan<CrushItem> added = bucket.Items.AsSpan();
        while (!removed.IsEmpty && !added.IsEmpty && removed[0].Id == added[0].Id)
        {
            removed = removed[1..];
            added = added[1..];
        }

        while (!removed.IsEmpty && !added.IsEmpty && removed[^1].Id == added[^1].Id)
        {
            removed = removed[..^1];
            added = added[..^1];
        }

        CrushIndex next = this with { NewIds = ids, EditedBuckets = EditedBuckets.Add(bucket.Id) };
        foreach (CrushItem item in removed)
        {
            List<int> parents = [.. next.GetParents(item.Id)];
            parents.Remove(bucket.Id);
            next = next.WithParents(item.Id, parents);
        }

        foreach (CrushItem item in added)
        {
            next = next.WithParents(item.Id, next.GetParents(item.Id).Append(bucket.Id).Order());
        }

        return next;
    }

    private CrushIndex WithParents(int item, IEnumerable<int> parents) =>
        this with
        {
            NewParents = NewParents.SetItem(item, [.. parents]),
        };

    /// <returns>The new names, or null if the item was renamed or another item has its name.</returns>
    private ImmutableDictionary<string, int?>? WithName(string? old, string name, int id) =>
        old == name ? NewIds
        : old is null && Find(name) is null ? NewIds.SetItem(name, id)
        : null;

    private bool IsRegularBucket(int bucket) => Baseline?.ShadowIds.Contains(bucket) != true;
}

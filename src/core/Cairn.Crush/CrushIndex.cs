using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>
/// The names and parents of all items of a map. Making it takes as long as the map is large, and one edit goes through a dozen maps. So the
/// index of the next map is this one with the few differences laid over it.
/// </summary>
/// <remarks>
/// An index remembers exactly which devices and buckets it describes. After a change that it was not told of, or can't follow, it matches
/// no map any more, and a new one is built. So a stale index costs time, but never gives a wrong answer.
/// </remarks>
internal sealed record CrushIndex
{
    /// <summary>With more differences than this, a new index is quicker to look things up in.</summary>
    private const int DifferencesMax = 1024;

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
                _parents[item.Id] = [.. ParentsOf(item.Id), bucket.Id];
            }
        }
    }

    /// <summary>The map whose shadow trees were made last, if all edits since are known. They are in <see cref="Edited"/>.</summary>
    public ShadowBasis? Basis { get; init; }

    /// <summary>The buckets that have changed since <see cref="Basis"/>, or hold a device that has.</summary>
    public ImmutableHashSet<int> Edited { get; init; } = [];

    private ImmutableSortedDictionary<int, CrushDevice> Devices { get; init; }

    private ImmutableSortedDictionary<int, CrushBucket> Buckets { get; init; }

    /// <summary>A name without an id is that of a device which was removed.</summary>
    private ImmutableDictionary<string, int?> NewIds { get; init; } = ImmutableDictionary<string, int?>.Empty;

    private ImmutableDictionary<int, int[]> NewParents { get; init; } = ImmutableDictionary<int, int[]>.Empty;

    /// <summary>Whether it has gathered so many differences that a new one would be better.</summary>
    public bool IsWorn => NewIds.Count + NewParents.Count > DifferencesMax;

    public bool Fits(CrushMap map) => ReferenceEquals(Devices, map.Devices) && ReferenceEquals(Buckets, map.Buckets);

    public int? Find(string name) => NewIds.TryGetValue(name, out int? now) ? now : _ids.TryGetValue(name, out int id) ? id : null;

    /// <summary>Returns the buckets that hold an item, including shadow buckets, by ascending id.</summary>
    public int[] ParentsOf(int id) =>
        (!NewParents.IsEmpty && NewParents.TryGetValue(id, out int[]? parents)) || _parents.TryGetValue(id, out parents) ? parents : [];

    /// <summary>Follows a change of one device.</summary>
    /// <returns>Null: it can't.</returns>
    public CrushIndex? After(
        ImmutableSortedDictionary<int, CrushDevice> before, ImmutableSortedDictionary<int, CrushDevice> after, CrushDevice device) =>
        ReferenceEquals(before, Devices) && Name(before.GetValueOrDefault(device.Id)?.Name, device.Name, device.Id) is { } ids
            ? this with { Devices = after, NewIds = ids, Edited = Edited.Union(ParentsOf(device.Id).Where(IsReal)) }
            : null;

    /// <summary>Follows the removal of a device.</summary>
    /// <returns>Null: it can't.</returns>
    public CrushIndex? Without(
        ImmutableSortedDictionary<int, CrushDevice> before, ImmutableSortedDictionary<int, CrushDevice> after, int id) =>
        ReferenceEquals(before, Devices) && before.TryGetValue(id, out CrushDevice? device) && !ParentsOf(id).Any(IsReal)
            ? this with { Devices = after, NewIds = NewIds.SetItem(device.Name, null) }
            : null;

    /// <summary>Follows buckets that are new, or have other weights or items.</summary>
    /// <returns>Null: it can't.</returns>
    public CrushIndex? After(
        ImmutableSortedDictionary<int, CrushBucket> before,
        ImmutableSortedDictionary<int, CrushBucket> after,
        params IEnumerable<CrushBucket> changed)
    {
        CrushIndex? next = ReferenceEquals(before, Buckets) ? this with { Buckets = after } : null;
        foreach (CrushBucket bucket in changed)
        {
            next = next?.With(before.GetValueOrDefault(bucket.Id), bucket);
        }

        return next;
    }

    private CrushIndex? With(CrushBucket? old, CrushBucket bucket)
    {
        if (Name(old?.Name, bucket.Name, bucket.Id) is not { } ids)
        {
            return null;
        }

        // An edit adds or takes one item, so only a little lies between the beginning and the end that both have.
        ReadOnlySpan<CrushItem> gone = old is null ? [] : old.Items.AsSpan();
        ReadOnlySpan<CrushItem> come = bucket.Items.AsSpan();
        while (!gone.IsEmpty && !come.IsEmpty && gone[0].Id == come[0].Id)
        {
            gone = gone[1..];
            come = come[1..];
        }

        while (!gone.IsEmpty && !come.IsEmpty && gone[^1].Id == come[^1].Id)
        {
            gone = gone[..^1];
            come = come[..^1];
        }

        CrushIndex next = this with { NewIds = ids, Edited = Edited.Add(bucket.Id) };
        foreach (CrushItem item in gone)
        {
            List<int> parents = [.. next.ParentsOf(item.Id)];
            parents.Remove(bucket.Id);
            next = next.WithParents(item.Id, parents);
        }

        foreach (CrushItem item in come)
        {
            next = next.WithParents(item.Id, next.ParentsOf(item.Id).Append(bucket.Id).Order());
        }

        return next;
    }

    private CrushIndex WithParents(int item, IEnumerable<int> parents) =>
        this with { NewParents = NewParents.SetItem(item, [.. parents]) };

    /// <returns>The new names. It is null if the item was renamed, or if another item has its name.</returns>
    private ImmutableDictionary<string, int?>? Name(string? old, string name, int id) =>
        old == name ? NewIds : old is null && Find(name) is null ? NewIds.SetItem(name, id) : null;

    private bool IsReal(int bucket) => Basis?.ShadowIds.Contains(bucket) != true;
}

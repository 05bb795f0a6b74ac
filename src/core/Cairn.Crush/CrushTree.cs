using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>
/// Looks up names, parents and roots in a map's hierarchy. Shadow buckets are excluded unless they are explicitly
/// requested.
/// </summary>
public sealed class CrushTree
{
    private readonly CrushMap _map;
    private readonly HashSet<int> _shadows;

    /// <param name="map">The map.</param>
    /// <param name="previousIndex">
    /// The index of the map that this one was derived from. It is reused if it still matches.
    /// </param>
    internal CrushTree(CrushMap map, CrushIndex? previousIndex)
    {
        _map = map;
        Index =
            previousIndex?.Matches(map) != true ? new CrushIndex(map)
            : previousIndex.NeedsRebuild
                ? new CrushIndex(map) { Baseline = previousIndex.Baseline, EditedBuckets = previousIndex.EditedBuckets }
            : previousIndex;
        _shadows = Index.Baseline is { } basis && basis.IsValidFor(map) ? basis.ShadowIds : [.. map.Shadows.Values];
    }

    internal CrushIndex Index { get; }

    public bool IsShadow(int id) => _shadows.Contains(id);

    /// <summary>Lists all buckets except the shadow buckets, by ascending id.</summary>
    public IEnumerable<CrushBucket> RegularBuckets => _map.Buckets.Values.Where(b => !IsShadow(b.Id));

    /// <summary>Lists the regular buckets that have no regular parent, by ascending id.</summary>
    public IEnumerable<CrushBucket> Roots => RegularBuckets.Where(b => FindRegularParents(b.Id).Length == 0);

    /// <summary>
    /// Returns the id of a device or bucket (including shadow buckets such as <c>default~ssd</c>), or null.
    /// </summary>
    public int? FindItem(string name) => Index.Find(name);

    public CrushBucket? FindBucket(string name) => FindItem(name) is int id && id < 0 ? _map.Buckets[id] : null;

    /// <summary>Returns the name of a device or bucket. An unnamed device is reported as <c>osd.N</c>.</summary>
    public string GetName(int id) =>
        id < 0
            ? _map.Buckets.TryGetValue(id, out CrushBucket? bucket)
                ? bucket.Name
                : $"bucket{-1 - id}"
            : _map.Devices.TryGetValue(id, out CrushDevice? device)
                ? device.Name
                : $"osd.{id}";

    public int GetTypeId(int id) => id < 0 && _map.Buckets.TryGetValue(id, out CrushBucket? bucket) ? bucket.Type : 0;

    public string GetTypeName(int id) =>
        _map.Types.TryGetValue(GetTypeId(id), out string? name) ? name : $"type{GetTypeId(id)}";

    /// <summary>Returns the regular buckets that contain the item. A linked item has more than one.</summary>
    public ImmutableArray<int> GetParents(int id) => [.. FindRegularParents(id)];

    /// <summary>
    /// Returns the item or its nearest ancestor of this type, or null. If there are several parents, the first is
    /// followed.
    /// </summary>
    public int? FindAncestorOfType(int id, int type)
    {
        for (int? at = id; at is int current; at = FindFirstParent(current))
        {
            if (GetTypeId(current) == type)
            {
                return current;
            }
        }

        return null;
    }

    /// <summary>
    /// Returns the item's location, from the nearest bucket to the root: <c>host=a rack=r1 root=default</c>.
    /// </summary>
    public ImmutableArray<CrushLocation> GetLocation(int id)
    {
        var location = ImmutableArray.CreateBuilder<CrushLocation>();
        for (int? at = FindFirstParent(id); at is int current; at = FindFirstParent(current))
        {
            location.Add(new CrushLocation(GetTypeName(current), GetName(current)));
        }

        return location.ToImmutable();
    }

    /// <summary>
    /// Returns the 16.16 weight of an item in its first parent, or of a root. Returns null for a device that is in no
    /// bucket.
    /// </summary>
    public uint? GetWeight(int id)
    {
        if (FindFirstParent(id) is int parent)
        {
            CrushBucket bucket = _map.Buckets[parent];
            return bucket.Items[bucket.IndexOf(id)].Weight;
        }

        return id < 0 && _map.Buckets.TryGetValue(id, out CrushBucket? root) ? root.Weight : null;
    }

    /// <summary>Whether <paramref name="id"/> is <paramref name="root"/> or below it.</summary>
    public bool IsInSubtree(int root, int id) =>
        root == id
        || (
            root < 0
            && _map.Buckets.TryGetValue(root, out CrushBucket? bucket)
            && bucket.Items.Any(i => IsInSubtree(i.Id, id))
        );

    /// <summary>Returns the distinct devices below an item, in ascending order.</summary>
    public ImmutableSortedSet<int> GetDevicesUnder(int id)
    {
        var devices = ImmutableSortedSet.CreateBuilder<int>();
        Collect(id);
        return devices.ToImmutable();

        void Collect(int at)
        {
            if (at >= 0)
            {
                devices.Add(at);
            }
            else if (_map.Buckets.TryGetValue(at, out CrushBucket? bucket))
            {
                foreach (CrushItem item in bucket.Items)
                {
                    Collect(item.Id);
                }
            }
        }
    }

    private int[] FindRegularParents(int id) => Array.FindAll(Index.GetParents(id), p => !IsShadow(p));

    private int? FindFirstParent(int id)
    {
        foreach (int parent in Index.GetParents(id))
        {
            // The parent of a shadow bucket must be a shadow bucket, and that of a regular item a regular bucket.
            if (IsShadow(parent) == IsShadow(id))
            {
                return parent;
            }
        }

        return null;
    }
}

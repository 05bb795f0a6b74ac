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
        Index = ReuseOrBuildIndex(map, previousIndex);

        ShadowTreeBaseline? baseline = Index.Baseline;
        if (baseline is not null && baseline.IsValidFor(map))
        {
            _shadows = baseline.ShadowIds;
        }
        else
        {
            _shadows = [.. map.Shadows.Values];
        }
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

    public CrushBucket? FindBucket(string name)
    {
        int? id = FindItem(name);
        if (id is null or >= 0)
        {
            return null;
        }

        return _map.Buckets[id.Value];
    }

    /// <summary>Returns the name of a device or bucket. An unnamed device is reported as <c>osd.N</c>.</summary>
    public string GetName(int id)
    {
        if (id < 0)
        {
            return _map.Buckets.TryGetValue(id, out CrushBucket? bucket) ? bucket.Name : $"bucket{-1 - id}";
        }

        return _map.Devices.TryGetValue(id, out CrushDevice? device) ? device.Name : $"osd.{id}";
    }

    /// <summary>Returns the type of a bucket, or the device type (0) for any other id.</summary>
    public int GetTypeId(int id) => FindBucketById(id)?.Type ?? 0;

    public string GetTypeName(int id)
    {
        int type = GetTypeId(id);
        return _map.Types.TryGetValue(type, out string? name) ? name : $"type{type}";
    }

    /// <summary>Returns the regular buckets that contain the item. A linked item has more than one.</summary>
    public ImmutableArray<int> GetParents(int id) => [.. FindRegularParents(id)];

    /// <summary>
    /// Returns the item or its nearest ancestor of this type, or null. If there are several parents, the first is
    /// followed.
    /// </summary>
    public int? FindAncestorOfType(int id, int type)
    {
        int? current = id;
        while (current is not null)
        {
            if (GetTypeId(current.Value) == type)
            {
                return current;
            }

            current = FindFirstParent(current.Value);
        }

        return null;
    }

    /// <summary>
    /// Returns the item's location, from the nearest bucket to the root: <c>host=a rack=r1 root=default</c>.
    /// </summary>
    public ImmutableArray<CrushLocation> GetLocation(int id)
    {
        var location = ImmutableArray.CreateBuilder<CrushLocation>();
        int? ancestor = FindFirstParent(id);
        while (ancestor is not null)
        {
            location.Add(new CrushLocation(GetTypeName(ancestor.Value), GetName(ancestor.Value)));
            ancestor = FindFirstParent(ancestor.Value);
        }

        return location.ToImmutable();
    }

    /// <summary>
    /// Returns the 16.16 weight of an item in its first parent, or of a root. Returns null for a device that is in no
    /// bucket.
    /// </summary>
    public uint? GetWeight(int id)
    {
        int? parentId = FindFirstParent(id);
        if (parentId is null)
        {
            return FindBucketById(id)?.Weight;
        }

        CrushBucket parent = _map.Buckets[parentId.Value];
        return parent.Items[parent.IndexOf(id)].Weight;
    }

    /// <summary>Whether <paramref name="id"/> is <paramref name="root"/> or below it.</summary>
    public bool IsInSubtree(int root, int id)
    {
        if (root == id)
        {
            return true;
        }

        CrushBucket? bucket = FindBucketById(root);
        return bucket is not null && bucket.Items.Any(item => IsInSubtree(item.Id, id));
    }

    /// <summary>Returns the distinct devices below an item, in ascending order.</summary>
    public ImmutableSortedSet<int> GetDevicesUnder(int id)
    {
        var devices = ImmutableSortedSet.CreateBuilder<int>();
        CollectDevices(id, devices);
        return devices.ToImmutable();
    }

    private void CollectDevices(int id, ImmutableSortedSet<int>.Builder devices)
    {
        if (id >= 0)
        {
            devices.Add(id);
        }
        else if (_map.Buckets.TryGetValue(id, out CrushBucket? bucket))
        {
            foreach (CrushItem item in bucket.Items)
            {
                CollectDevices(item.Id, devices);
            }
        }
    }

    private static CrushIndex ReuseOrBuildIndex(CrushMap map, CrushIndex? previous)
    {
        if (previous is null || !previous.Matches(map))
        {
            return new CrushIndex(map);
        }

        if (previous.NeedsRebuild)
        {
            return new CrushIndex(map) { Baseline = previous.Baseline, EditedBuckets = previous.EditedBuckets };
        }

        return previous;
    }

    private CrushBucket? FindBucketById(int id) => id < 0 ? _map.Buckets.GetValueOrDefault(id) : null;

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

using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>Looks up names, parents and roots in a map's hierarchy. Shadow buckets appear only where they are asked for.</summary>
public sealed class CrushTree
{
    private readonly CrushMap _map;
    private readonly HashSet<int> _shadows;

    /// <param name="map">The map.</param>
    /// <param name="known">The index of the map that this one was derived from. It is reused if it still matches.</param>
    internal CrushTree(CrushMap map, CrushIndex? known)
    {
        _map = map;
        Index = known?.Fits(map) != true ? new CrushIndex(map)
            : known.IsWorn ? new CrushIndex(map) { Basis = known.Basis, Edited = known.Edited }
            : known;
        _shadows = Index.Basis is { } basis && basis.Holds(map) ? basis.ShadowIds : [.. map.Shadows.Values];
    }

    internal CrushIndex Index { get; }

    public bool IsShadow(int id) => _shadows.Contains(id);

    /// <summary>Lists all buckets except the shadow buckets, by ascending id.</summary>
    public IEnumerable<CrushBucket> RealBuckets => _map.Buckets.Values.Where(b => !IsShadow(b.Id));

    /// <summary>Lists the real buckets that have no real parent, by ascending id.</summary>
    public IEnumerable<CrushBucket> Roots => RealBuckets.Where(b => ParentsOf(b.Id).Length == 0);

    /// <summary>Returns the id of a device or bucket (a shadow too, as <c>default~ssd</c>), or null.</summary>
    public int? FindItem(string name) => Index.Find(name);

    public CrushBucket? FindBucket(string name) => FindItem(name) is int id && id < 0 ? _map.Buckets[id] : null;

    /// <summary>Returns the name of a device or bucket; a device without one is called <c>osd.N</c>.</summary>
    public string NameOf(int id) =>
        id < 0 ? _map.Buckets.TryGetValue(id, out CrushBucket? bucket) ? bucket.Name : $"bucket{-1 - id}"
        : _map.Devices.TryGetValue(id, out CrushDevice? device) ? device.Name : $"osd.{id}";

    public int TypeOf(int id) => id < 0 && _map.Buckets.TryGetValue(id, out CrushBucket? bucket) ? bucket.Type : 0;

    public string TypeNameOf(int id) => _map.Types.TryGetValue(TypeOf(id), out string? name) ? name : $"type{TypeOf(id)}";

    /// <summary>Returns the real buckets that hold the item. A linked item has more than one.</summary>
    public ImmutableArray<int> RealParentsOf(int id) => [.. ParentsOf(id)];

    /// <summary>Returns the item or its nearest ancestor of this type, or null. Of several parents, it follows the first.</summary>
    public int? AncestorOfType(int id, int type)
    {
        for (int? at = id; at is int here; at = FirstParentOf(here))
        {
            if (TypeOf(here) == type)
            {
                return here;
            }
        }

        return null;
    }

    /// <summary>Returns where the item is, from the nearest bucket to the root: <c>host=a rack=r1 root=default</c>.</summary>
    public ImmutableArray<CrushLocation> LocationOf(int id)
    {
        var location = ImmutableArray.CreateBuilder<CrushLocation>();
        for (int? at = FirstParentOf(id); at is int here; at = FirstParentOf(here))
        {
            location.Add(new CrushLocation(TypeNameOf(here), NameOf(here)));
        }

        return location.ToImmutable();
    }

    /// <summary>Returns the 16.16 weight of an item in its first parent, or of a root. It is null for a device in no bucket.</summary>
    public uint? WeightOf(int id)
    {
        if (FirstParentOf(id) is int parent)
        {
            CrushBucket bucket = _map.Buckets[parent];
            return bucket.Items[bucket.IndexOf(id)].Weight;
        }

        return id < 0 && _map.Buckets.TryGetValue(id, out CrushBucket? root) ? root.Weight : null;
    }

    /// <summary>Whether <paramref name="id"/> is <paramref name="root"/> or below it.</summary>
    public bool IsInSubtree(int root, int id) =>
        root == id || (root < 0 && _map.Buckets.TryGetValue(root, out CrushBucket? bucket) && bucket.Items.Any(i => IsInSubtree(i.Id, id)));

    /// <summary>Returns the devices below an item, each once, ascending.</summary>
    public ImmutableSortedSet<int> DevicesUnder(int id)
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

    private int[] ParentsOf(int id) => Array.FindAll(Index.ParentsOf(id), p => !IsShadow(p));

    private int? FirstParentOf(int id)
    {
        foreach (int parent in Index.ParentsOf(id))
        {
            // A shadow's parents are shadows, a real item's first parent must be real.
            if (IsShadow(parent) == IsShadow(id))
            {
                return parent;
            }
        }

        return null;
    }
}

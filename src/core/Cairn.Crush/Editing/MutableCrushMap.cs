using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>
/// Holds the parts of a CRUSH map while a <see cref="CrushEditor"/> modifies them, and provides lookups.
/// </summary>
/// <remarks>The map is assembled on demand. Setting a part invalidates the cached map.</remarks>
internal sealed class MutableCrushMap(CrushMap map)
{
    private CrushMap? _current = map;
    private CrushIndex? _index = map.Tree.Index;

    public CrushTunables Tunables
    {
        get;
        set => (field, _current) = (value, null);
    } = map.Tunables;

    public ImmutableSortedDictionary<int, CrushDevice> Devices
    {
        get;
        set => (field, _current) = (value, null);
    } = map.Devices;

    public ImmutableSortedDictionary<int, CrushBucket> Buckets
    {
        get;
        set => (field, _current) = (value, null);
    } = map.Buckets;

    public ImmutableSortedDictionary<int, CrushRule> Rules
    {
        get;
        set => (field, _current) = (value, null);
    } = map.Rules;

    public ImmutableSortedDictionary<int, string> Classes
    {
        get;
        set => (field, _current) = (value, null);
    } = map.Classes;

    public ImmutableSortedDictionary<ShadowKey, int> Shadows
    {
        get;
        set => (field, _current) = (value, null);
    } = map.Shadows;

    public ImmutableSortedDictionary<long, ChooseArgs> ChooseArgs
    {
        get;
        set => (field, _current) = (value, null);
    } = map.ChooseArgs;

    public ImmutableSortedDictionary<int, string> Types { get; } = map.Types;

    /// <summary>Returns the map with all changes so far.</summary>
    public CrushMap ToMap() =>
        _current ??= new CrushMap
        {
            Tunables = Tunables,
            Devices = Devices,
            Types = Types,
            Buckets = Buckets,
            Rules = Rules,
            Classes = Classes,
            Shadows = Shadows,
            ChooseArgs = ChooseArgs,
            KnownIndex = _index,
        };

    public CrushTree Tree
    {
        get
        {
            _index = ToMap().Tree.Index; // Continue from the newest tree's index, which may have been rebuilt.
            return ToMap().Tree;
        }
    }

    public void AddOrUpdate(CrushBucket bucket)
    {
        ImmutableSortedDictionary<int, CrushBucket> next = Buckets.SetItem(bucket.Id, bucket);
        (_index, Buckets) = (_index?.Update(Buckets, next, bucket), next);
    }

    public void AddOrUpdate(CrushDevice device)
    {
        ImmutableSortedDictionary<int, CrushDevice> next = Devices.SetItem(device.Id, device);
        (_index, Devices) = (_index?.Update(Devices, next, device), next);
    }

    public void RemoveDevice(int id)
    {
        ImmutableSortedDictionary<int, CrushDevice> next = Devices.Remove(id);
        (_index, Devices) = (_index?.WithoutDevice(Devices, next, id), next);
    }

    public int GetItemId(string name) =>
        Tree.FindItem(name)
        ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"device or bucket '{name}' does not exist");

    public int GetBucketId(string name)
    {
        int id = GetItemId(name);
        return id < 0 ? id : throw new CrushException(ErrorCode.InvalidArgument, $"'{name}' is a device, not a bucket");
    }

    public int GetTypeId(string type)
    {
        foreach ((int id, string name) in Types)
        {
            if (name == type)
            {
                return id;
            }
        }

        throw new CrushException(
            ErrorCode.CrushItemNotFound,
            $"unknown bucket type '{type}'; valid types are {string.Join(", ", Types.Values)}"
        );
    }

    public string GetShadowName(string name, int classId) => $"{name}~{Classes[classId]}";

    public int? FindClass(string name)
    {
        foreach ((int id, string className) in Classes)
        {
            if (className == name)
            {
                return id;
            }
        }

        return null;
    }

    public CrushRule? FindRuleUsingClass(int classId) =>
        Rules.Values.FirstOrDefault(r =>
            r.Steps.Any(s => s.Op == CrushOp.Take && Shadows.Any(p => p.Key.Class == classId && p.Value == s.Arg1))
        );

    public void RebuildShadowTrees()
    {
        if (Classes.IsEmpty)
        {
            return;
        }

        // Remove classes that have no devices and no rules, as Ceph does before it rebuilds the shadow trees.
        foreach ((int id, string name) in Classes)
        {
            if (!Devices.Values.Any(d => d.Class == name) && FindRuleUsingClass(id) is null)
            {
                Classes = Classes.Remove(id);
            }
        }

        CrushMap rebuilt = ShadowTreeBuilder.Rebuild(ToMap());
        _index = rebuilt.KnownIndex;
        Buckets = rebuilt.Buckets;
        Shadows = rebuilt.Shadows;
        ChooseArgs = rebuilt.ChooseArgs;
        _current = rebuilt;
    }
}

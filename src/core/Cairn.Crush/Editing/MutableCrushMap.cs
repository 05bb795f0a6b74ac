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
        set
        {
            field = value;
            _current = null;
        }
    } = map.Tunables;

    public ImmutableSortedDictionary<int, CrushDevice> Devices
    {
        get;
        set
        {
            field = value;
            _current = null;
        }
    } = map.Devices;

    public ImmutableSortedDictionary<int, CrushBucket> Buckets
    {
        get;
        set
        {
            field = value;
            _current = null;
        }
    } = map.Buckets;

    public ImmutableSortedDictionary<int, CrushRule> Rules
    {
        get;
        set
        {
            field = value;
            _current = null;
        }
    } = map.Rules;

    public ImmutableSortedDictionary<int, string> Classes
    {
        get;
        set
        {
            field = value;
            _current = null;
        }
    } = map.Classes;

    public ImmutableSortedDictionary<ShadowKey, int> Shadows
    {
        get;
        set
        {
            field = value;
            _current = null;
        }
    } = map.Shadows;

    public ImmutableSortedDictionary<long, ChooseArgs> ChooseArgs
    {
        get;
        set
        {
            field = value;
            _current = null;
        }
    } = map.ChooseArgs;

    public ImmutableSortedDictionary<int, string> Types { get; } = map.Types;

    /// <summary>Returns the map with all changes so far.</summary>
    public CrushMap ToMap()
    {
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

        return _current;
    }

    public CrushTree Tree
    {
        get
        {
            CrushTree tree = ToMap().Tree;

            // The tree may have rebuilt its index, so later edits continue from that index.
            _index = tree.Index;
            return tree;
        }
    }

    public void AddOrUpdate(CrushBucket bucket)
    {
        ImmutableSortedDictionary<int, CrushBucket> next = Buckets.SetItem(bucket.Id, bucket);
        _index = _index?.Update(Buckets, next, bucket);
        Buckets = next;
    }

    public void AddOrUpdate(CrushDevice device)
    {
        ImmutableSortedDictionary<int, CrushDevice> next = Devices.SetItem(device.Id, device);
        _index = _index?.Update(Devices, next, device);
        Devices = next;
    }

    public void RemoveDevice(int id)
    {
        ImmutableSortedDictionary<int, CrushDevice> next = Devices.Remove(id);
        _index = _index?.WithoutDevice(Devices, next, id);
        Devices = next;
    }

    public int GetItemId(string name) =>
        Tree.FindItem(name)
        ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"device or bucket '{name}' does not exist");

    public int GetBucketId(string name)
    {
        int id = GetItemId(name);
        if (id >= 0)
        {
            throw new CrushException(ErrorCode.InvalidArgument, $"'{name}' is a device, not a bucket");
        }

        return id;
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

    /// <summary>Returns the first rule that takes a shadow bucket of the class, or null.</summary>
    public CrushRule? FindRuleUsingClass(int classId)
    {
        foreach (CrushRule rule in Rules.Values)
        {
            if (rule.Steps.Any(step => step.Op == CrushOp.Take && IsShadowOfClass(step.Arg1, classId)))
            {
                return rule;
            }
        }

        return null;
    }

    private bool IsShadowOfClass(int bucket, int classId) =>
        Shadows.Any(shadow => shadow.Key.Class == classId && shadow.Value == bucket);

    /// <summary>
    /// Brings the shadow trees (the copies of the hierarchy for each device class) up to date with the edits, after
    /// removing unused classes.
    /// </summary>
    public void RebuildShadowTrees()
    {
        if (Classes.IsEmpty)
        {
            return;
        }

        RemoveUnusedClasses();

        CrushMap rebuilt = ShadowTreeBuilder.Rebuild(ToMap());
        _index = rebuilt.KnownIndex;
        Buckets = rebuilt.Buckets;
        Shadows = rebuilt.Shadows;
        ChooseArgs = rebuilt.ChooseArgs;

        // The setters above have discarded the cached map, and the rebuilt one is up to date.
        _current = rebuilt;
    }

    /// <summary>Removes classes that have no devices and no rules, as Ceph does before it rebuilds the trees.</summary>
    private void RemoveUnusedClasses()
    {
        foreach ((int id, string name) in Classes)
        {
            bool hasDevices = Devices.Values.Any(device => device.Class == name);
            if (!hasDevices && FindRuleUsingClass(id) is null)
            {
                Classes = Classes.Remove(id);
            }
        }
    }
}

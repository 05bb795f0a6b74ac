using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>Holds the parts of a CRUSH map while a <see cref="CrushEditor"/> changes them, and looks things up in them.</summary>
/// <remarks>The map is put together only when somebody asks for it. Setting a part drops the map that was put together last.</remarks>
internal sealed class CrushDraft(CrushMap map)
{
    private CrushMap? _current = map;
    private CrushIndex? _index = map.Tree.Index;

    public CrushTunables Tunables { get; set => (field, _current) = (value, null); } = map.Tunables;

    public ImmutableSortedDictionary<int, CrushDevice> Devices { get; set => (field, _current) = (value, null); } = map.Devices;

    public ImmutableSortedDictionary<int, CrushBucket> Buckets { get; set => (field, _current) = (value, null); } = map.Buckets;

    public ImmutableSortedDictionary<int, CrushRule> Rules { get; set => (field, _current) = (value, null); } = map.Rules;

    public ImmutableSortedDictionary<int, string> Classes { get; set => (field, _current) = (value, null); } = map.Classes;

    public ImmutableSortedDictionary<ShadowKey, int> Shadows { get; set => (field, _current) = (value, null); } = map.Shadows;

    public ImmutableSortedDictionary<long, ChooseArgs> ChooseArgs { get; set => (field, _current) = (value, null); } = map.ChooseArgs;

    public ImmutableSortedDictionary<int, string> Types { get; } = map.Types;

    /// <summary>The map as changed so far.</summary>
    public CrushMap ToMap() => _current ??= new CrushMap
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
            _index = ToMap().Tree.Index; // Edits go on from that of the newest tree, which may have been made anew.
            return ToMap().Tree;
        }
    }

    public void Put(CrushBucket bucket)
    {
        ImmutableSortedDictionary<int, CrushBucket> next = Buckets.SetItem(bucket.Id, bucket);
        (_index, Buckets) = (_index?.After(Buckets, next, bucket), next);
    }

    public void Put(CrushDevice device)
    {
        ImmutableSortedDictionary<int, CrushDevice> next = Devices.SetItem(device.Id, device);
        (_index, Devices) = (_index?.After(Devices, next, device), next);
    }

    public void RemoveDevice(int id)
    {
        ImmutableSortedDictionary<int, CrushDevice> next = Devices.Remove(id);
        (_index, Devices) = (_index?.Without(Devices, next, id), next);
    }

    public int RequireItem(string name) => Tree.FindItem(name)
        ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"no device or bucket is called '{name}'");

    public int RequireBucket(string name)
    {
        int id = RequireItem(name);
        return id < 0 ? id : throw new CrushException(ErrorCode.InvalidArgument, $"'{name}' is a device, not a bucket");
    }

    public int RequireType(string type)
    {
        foreach ((int id, string name) in Types)
        {
            if (name == type)
            {
                return id;
            }
        }

        throw new CrushException(ErrorCode.CrushItemNotFound, $"unknown type '{type}'; the map has {string.Join(", ", Types.Values)}");
    }

    public string ShadowName(string name, int classId) => $"{name}~{Classes[classId]}";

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

    public CrushRule? RuleTaking(int classId) =>
        Rules.Values.FirstOrDefault(
            r => r.Steps.Any(s => s.Op == CrushOp.Take && Shadows.Any(p => p.Key.Class == classId && p.Value == s.Arg1)));

    public void RebuildShadows()
    {
        if (Classes.IsEmpty)
        {
            return;
        }

        // A class without devices and rules is forgotten, as Ceph does before it makes the shadows anew.
        foreach ((int id, string name) in Classes)
        {
            if (!Devices.Values.Any(d => d.Class == name) && RuleTaking(id) is null)
            {
                Classes = Classes.Remove(id);
            }
        }

        CrushMap rebuilt = ShadowTrees.Rebuild(ToMap());
        _index = rebuilt.KnownIndex;
        Buckets = rebuilt.Buckets;
        Shadows = rebuilt.Shadows;
        ChooseArgs = rebuilt.ChooseArgs;
        _current = rebuilt;
    }
}

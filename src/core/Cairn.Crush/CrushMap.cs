using System.Collections.Immutable;
using Cairn.Crush.Editing;
using Cairn.Crush.Mapping;

namespace Cairn.Crush;

/// <summary>
/// An immutable CRUSH hierarchy with its rules and tunables. Use <see cref="CrushEditor"/> to derive a modified map.
/// </summary>
/// <remarks>
/// Each device class has its own tree: for each root and class, a <em>shadow</em> bucket such as <c>default~ssd</c>
/// holds only the devices of that class, and a rule that takes <c>default class ssd</c> starts there. Shadow buckets
/// are stored in <see cref="Buckets"/>, since their ids are inputs of the hash and must survive an edit.
/// </remarks>
public sealed partial record CrushMap
{
    /// <summary>Marks a position that could not be filled in the result of an indep rule.</summary>
    public const int NoItem = int.MaxValue;

    private CrushMapper? _mapper;
    private CrushTree? _tree;

    public CrushTunables Tunables { get; init; } = CrushTunables.Optimal;

    public ImmutableSortedDictionary<int, CrushDevice> Devices { get; init; } =
        ImmutableSortedDictionary<int, CrushDevice>.Empty;

    /// <summary>The type names, by id. Type 0 is the device type.</summary>
    public ImmutableSortedDictionary<int, string> Types { get; init; } = ImmutableSortedDictionary<int, string>.Empty;

    /// <summary>All buckets by id, including the shadow buckets.</summary>
    public ImmutableSortedDictionary<int, CrushBucket> Buckets { get; init; } =
        ImmutableSortedDictionary<int, CrushBucket>.Empty;

    public ImmutableSortedDictionary<int, CrushRule> Rules { get; init; } =
        ImmutableSortedDictionary<int, CrushRule>.Empty;

    /// <summary>The device class names, by id.</summary>
    public ImmutableSortedDictionary<int, string> Classes { get; init; } = ImmutableSortedDictionary<int, string>.Empty;

    /// <summary>The shadow bucket of a bucket and a class.</summary>
    public ImmutableSortedDictionary<ShadowKey, int> Shadows { get; init; } =
        ImmutableSortedDictionary<ShadowKey, int>.Empty;

    /// <summary>The weight sets, by pool id or <see cref="Crush.ChooseArgs.DefaultSet"/>.</summary>
    public ImmutableSortedDictionary<long, ChooseArgs> ChooseArgs { get; init; } =
        ImmutableSortedDictionary<long, ChooseArgs>.Empty;

    public CrushMap() { }

    // Cached values must not be copied by `with`, since they describe the old map.
    private CrushMap(CrushMap other)
    {
        Tunables = other.Tunables;
        Devices = other.Devices;
        Types = other.Types;
        Buckets = other.Buckets;
        Rules = other.Rules;
        Classes = other.Classes;
        Shadows = other.Shadows;
        ChooseArgs = other.ChooseArgs;
    }

    /// <summary>Gets the mapper that computes placements with this map. It is built on first use.</summary>
    public CrushMapper Mapper => _mapper ??= new CrushMapper(this);

    /// <summary>Gets a view that looks up names, parents and shadow buckets in both directions.</summary>
    public CrushTree Tree => _tree ??= new CrushTree(this, KnownIndex);

    /// <summary>
    /// The editor's index of names and parents when it created this map, so that <see cref="Tree"/> does not have to
    /// rebuild it.
    /// </summary>
    internal CrushIndex? KnownIndex { get; init; }

    public CrushRule? FindRule(string name) => Rules.Values.FirstOrDefault(r => r.Name == name);

    /// <summary>Returns the id of the type with this name, or null.</summary>
    public int? FindType(string name)
    {
        foreach ((int id, string typeName) in Types)
        {
            if (typeName == name)
            {
                return id;
            }
        }

        return null;
    }

    public bool Equals(CrushMap? other)
    {
        if (ReferenceEquals(this, other))
        {
            return true;
        }

        return other is not null
            && Tunables == other.Tunables
            && Devices.SequenceEqual(other.Devices)
            && Types.SequenceEqual(other.Types)
            && Buckets.SequenceEqual(other.Buckets)
            && Rules.SequenceEqual(other.Rules)
            && Classes.SequenceEqual(other.Classes)
            && Shadows.SequenceEqual(other.Shadows)
            && ChooseArgs.SequenceEqual(other.ChooseArgs);
    }

    public override int GetHashCode() => HashCode.Combine(Devices.Count, Buckets.Count, Rules.Count);
}

using System.Collections.Immutable;

namespace Cairn.Maps.Monitors;

/// <summary>
/// The list of monitors. Commands change it one monitor at a time, and daemons and clients receive it with the OSDMap.
/// </summary>
public sealed record MonitorMap
{
    /// <summary>The value for a cluster whose monitors are still defined by the configuration files.</summary>
    public static MonitorMap None { get; } = new();

    /// <summary>
    /// The version, incremented on each change of <see cref="Members"/>. It is 0 for <see cref="None"/>.
    /// </summary>
    public uint Version { get; init; }

    /// <summary>The voting members, sorted by name. A majority of them forms a quorum.</summary>
    public ImmutableArray<MonitorEntry> Members { get; init; } = [];

    /// <summary>
    /// The monitors that are joining, sorted by name. They do not vote until they have caught up. If one is already a
    /// member, it then moves to this address.
    /// </summary>
    public ImmutableArray<MonitorEntry> Joining { get; init; } = [];

    public MonitorEntry? FindMember(string name) => Members.FirstOrDefault(m => m.Name == name);

    public MonitorEntry? FindJoining(string name) => Joining.FirstOrDefault(m => m.Name == name);

    /// <summary>
    /// Creates the map of a new cluster, or of a sole surviving monitor. A monitor that starts with this state needs no
    /// approval from other monitors.
    /// </summary>
    public static MonitorMap Create(IEnumerable<MonitorEntry> members, uint version = 1) =>
        new() { Version = version, Members = SortByName(members) };

    public MonitorMap WithMember(MonitorEntry member) =>
        this with
        {
            Version = Version + 1,
            Members = AddOrReplace(Members, member),
            Joining = Joining.RemoveAll(m => m.Name == member.Name),
        };

    public MonitorMap WithoutMember(string name) =>
        this with
        {
            Version = Version + 1,
            Members = Members.RemoveAll(m => m.Name == name),
        };

    public MonitorMap WithJoining(MonitorEntry joiner) => this with { Joining = AddOrReplace(Joining, joiner) };

    public MonitorMap WithoutJoining(string name) => this with { Joining = Joining.RemoveAll(m => m.Name == name) };

    public static MonitorMap FromWire(Wire.MonitorMap? wire)
    {
        if (wire is null)
        {
            return None;
        }

        return new MonitorMap
        {
            Version = wire.Version,
            Members = [.. wire.Members.Select(FromWire)],
            Joining = [.. wire.Joining.Select(FromWire)],
        };
    }

    /// <returns>Null for <see cref="None"/>.</returns>
    public Wire.MonitorMap? ToWire()
    {
        if (Version == 0 && Members.IsEmpty)
        {
            return null;
        }

        var wire = new Wire.MonitorMap { Version = Version };
        wire.Members.AddRange(Members.Select(ToWire));
        wire.Joining.AddRange(Joining.Select(ToWire));
        return wire;
    }

    private static ImmutableArray<MonitorEntry> AddOrReplace(ImmutableArray<MonitorEntry> monitors, MonitorEntry entry)
    {
        IEnumerable<MonitorEntry> others = monitors.Where(m => m.Name != entry.Name);
        return SortByName(others.Append(entry));
    }

    private static ImmutableArray<MonitorEntry> SortByName(IEnumerable<MonitorEntry> monitors) =>
        [.. monitors.OrderBy(static m => m.Name, StringComparer.Ordinal)];

    private static MonitorEntry FromWire(Wire.MonitorEntry wire) => new(wire.Name, wire.Address, wire.RaftAddress);

    private static Wire.MonitorEntry ToWire(MonitorEntry entry) =>
        new()
        {
            Name = entry.Name,
            Address = entry.Address,
            RaftAddress = entry.RaftAddress,
        };
}

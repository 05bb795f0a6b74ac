using System.Collections.Immutable;

namespace Cairn.Maps.Monitors;

/// <summary>Lists the monitors. Commands change it one monitor at a time, and everybody learns it from the OSDMap.</summary>
public sealed record MonitorMap
{
    /// <summary>The value for a cluster whose monitors are still those of the configuration files.</summary>
    public static MonitorMap None { get; } = new();

    /// <summary>Grows with each change of <see cref="Members"/>. It is 0 for <see cref="None"/>.</summary>
    public uint Version { get; init; }

    /// <summary>The members, sorted by name. A majority of them decides.</summary>
    public ImmutableArray<MonitorEntry> Members { get; init; } = [];

    /// <summary>
    /// The monitors that are joining, sorted by name. They don't vote until they have caught up. One that is already a member then moves to
    /// this address.
    /// </summary>
    public ImmutableArray<MonitorEntry> Joining { get; init; } = [];

    public MonitorEntry? Member(string name) => Members.FirstOrDefault(m => m.Name == name);

    public MonitorEntry? Joiner(string name) => Joining.FirstOrDefault(m => m.Name == name);

    /// <summary>
    /// As the cluster's first, or as the only one that is left: a monitor that begins with this state needs nobody's consent.
    /// </summary>
    public static MonitorMap Of(IEnumerable<MonitorEntry> members, uint version = 1) =>
        new() { Version = version, Members = Sorted(members) };

    public MonitorMap WithMember(MonitorEntry member) => this with
    {
        Version = Version + 1,
        Members = Sorted(Members.Where(m => m.Name != member.Name).Append(member)),
        Joining = Joining.RemoveAll(m => m.Name == member.Name),
    };

    public MonitorMap WithoutMember(string name) => this with { Version = Version + 1, Members = Members.RemoveAll(m => m.Name == name) };

    public MonitorMap WithJoiner(MonitorEntry joiner) =>
        this with { Joining = Sorted(Joining.Where(m => m.Name != joiner.Name).Append(joiner)) };

    public MonitorMap WithoutJoiner(string name) => this with { Joining = Joining.RemoveAll(m => m.Name == name) };

    public static MonitorMap FromWire(Wire.MonitorMap? wire) => wire is null ? None : new MonitorMap
    {
        Version = wire.Version,
        Members = [.. wire.Members.Select(FromWire)],
        Joining = [.. wire.Joining.Select(FromWire)],
    };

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

    private static ImmutableArray<MonitorEntry> Sorted(IEnumerable<MonitorEntry> monitors) =>
        [.. monitors.OrderBy(static m => m.Name, StringComparer.Ordinal)];

    private static MonitorEntry FromWire(Wire.MonitorEntry wire) => new(wire.Name, wire.Address, wire.RaftAddress);

    private static Wire.MonitorEntry ToWire(MonitorEntry entry) =>
        new() { Name = entry.Name, Address = entry.Address, RaftAddress = entry.RaftAddress };
}

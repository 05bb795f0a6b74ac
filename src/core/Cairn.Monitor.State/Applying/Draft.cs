using System.Collections.Immutable;
using System.Runtime.InteropServices;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Applying;

/// <summary>The next state while one entry is applied: handlers change it, and what they leave becomes one epoch.</summary>
internal sealed class Draft
{
    private readonly SortedDictionary<OsdId, string> _reasons = [];
    private OsdMap _map;

    // All OSDs, if some were set since the map was last read. So a thousand changes in a row copy them once, and not a thousand times.
    private OsdState?[]? _newOsds;

    public Draft(MonitorState before, OsdMap map, Limits limits, uint rules)
    {
        Before = before;
        Start = map;
        _map = map;
        Limits = limits;
        Rules = rules;
        Osds = before.Osds;
        Config = before.Config;
        Mutes = before.Mutes;
        Log = before.Log;
        Crashes = before.Crashes;
    }

    public MonitorState Before { get; }

    /// <summary>The map as the entry found it.</summary>
    public OsdMap Start { get; }

    /// <summary>The map as it will be, but for its epoch.</summary>
    public OsdMap Map
    {
        get
        {
            if (_newOsds is not null)
            {
                Map = _map with { Osds = ImmutableCollectionsMarshal.AsImmutableArray(_newOsds) };
            }

            return _map;
        }

        set => (_map, _newOsds) = (value, null);
    }

    /// <summary>The epoch that changes will be part of.</summary>
    public Epoch Next => Start.Epoch.Next;

    /// <inheritdoc cref="MonitorState.StampUnixMs"/>
    public long StampUnixMs => Before.StampUnixMs;

    /// <inheritdoc cref="MonitorState.ClockMs"/>
    public long ClockMs => Before.ClockMs;

    public Limits Limits { get; }

    /// <summary>To change the hierarchy as the entry's rules say.</summary>
    public CrushEditor EditCrush() => new(Map.Crush) { JoinsWeightSets = Rules >= Applying.Rules.CheckedEdits };

    /// <summary>The version of <see cref="Applying.Rules"/> that the entry goes by.</summary>
    public uint Rules { get; }

    public ImmutableSortedDictionary<OsdId, OsdRecord> Osds { get; set; }

    public ImmutableSortedDictionary<ConfigKey, string> Config { get; set; }

    public ImmutableSortedDictionary<string, HealthMute> Mutes { get; set; }

    public ClusterLog Log { get; set; }

    public CrashBook Crashes { get; set; }

    /// <summary>History before this epoch may go; none: leave it.</summary>
    public Epoch TrimBefore { get; set; }

    public List<StateEvent> Events { get; } = [];

    public OsdRecord RecordOf(OsdId osd) => Osds.GetValueOrDefault(osd, OsdRecord.None);

    public void SetRecord(OsdId osd, OsdRecord record) => Osds = Osds.SetItem(osd, record);

    /// <summary>What <see cref="Map"/> says of an OSD. It is cheaper between calls of <see cref="SetOsd"/>.</summary>
    public OsdState? OsdOf(OsdId osd) => _newOsds is null ? _map.Osd(osd) : (uint)osd.Value < _newOsds.Length ? _newOsds[osd.Value] : null;

    public void SetOsd(OsdId osd, OsdState? state)
    {
        _newOsds ??= _map.Osds.AsSpan().ToArray();
        if (_newOsds.Length <= osd.Value)
        {
            Array.Resize(ref _newOsds, osd.Value + 1);
        }

        _newOsds[osd.Value] = state;
    }

    public void SetPool(Pool pool) => Map = Map with { Pools = Map.Pools.SetItem(pool.Id, pool) };

    /// <summary>Forgets it if there is nothing more to say of it.</summary>
    public void SetNamespace(NamespaceState state) => Map = Map with
    {
        Namespaces = state.IsEmpty ? Map.Namespaces.Remove(state.Id) : Map.Namespaces.SetItem(state.Id, state with { Generation = Next }),
    };

    /// <summary>Why an OSD went up, down, in or out: for the event that the change becomes.</summary>
    public void Explain(OsdId osd, string reason) => _reasons[osd] = reason;

    public string ReasonFor(OsdId osd) => _reasons.TryGetValue(osd, out string? reason) && reason.Length > 0 ? $": {reason}" : "";
}

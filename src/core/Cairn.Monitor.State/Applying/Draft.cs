using System.Collections.Immutable;
using System.Runtime.InteropServices;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Applying;

/// <summary>The next state while a log entry is applied. Handlers change it, and the result becomes one epoch.</summary>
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

    /// <summary>The map before the entry.</summary>
    public OsdMap Start { get; }

    /// <summary>The map after the entry, except for its epoch.</summary>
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

    /// <summary>Creates an editor for the CRUSH map that follows the entry's rules.</summary>
    public CrushEditor EditCrush() => new(Map.Crush) { JoinsWeightSets = Rules >= Applying.Rules.CheckedEdits };

    /// <summary>The version of <see cref="Applying.Rules"/> that applies to the entry.</summary>
    public uint Rules { get; }

    public ImmutableSortedDictionary<OsdId, OsdRecord> Osds { get; set; }

    public ImmutableSortedDictionary<ConfigKey, string> Config { get; set; }

    public ImmutableSortedDictionary<string, HealthMute> Mutes { get; set; }

    public ClusterLog Log { get; set; }

    public CrashBook Crashes { get; set; }

    /// <summary>The history before this epoch may be trimmed. If it is none, no trim was requested.</summary>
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

    /// <summary>Stores a namespace's state, or removes it from the map if the state is empty.</summary>
    public void SetNamespace(NamespaceState state) => Map = Map with
    {
        Namespaces = state.IsEmpty ? Map.Namespaces.Remove(state.Id) : Map.Namespaces.SetItem(state.Id, state with { Generation = Next }),
    };

    /// <summary>Records why an OSD went up, down, in or out. The reason appears in the change's event.</summary>
    public void Explain(OsdId osd, string reason) => _reasons[osd] = reason;

    public string ReasonFor(OsdId osd) => _reasons.TryGetValue(osd, out string? reason) && reason.Length > 0 ? $": {reason}" : "";
}

using System.Collections.Immutable;
using System.Runtime.InteropServices;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// The pending state while a log entry is applied. Handlers modify it, and the result becomes one epoch.
/// </summary>
internal sealed class Draft
{
    private readonly SortedDictionary<OsdId, string> _reasons = [];
    private OsdMap _map;

    // A mutable copy of all OSDs, if any were set since the map was last read. A thousand consecutive changes therefore
    // copy the array only once.
    private OsdState?[]? _newOsds;

    public Draft(MonitorState previousState, OsdMap map, Limits limits, uint featureLevel)
    {
        PreviousState = previousState;
        PreviousMap = map;
        _map = map;
        Limits = limits;
        FeatureLevel = featureLevel;
        Osds = previousState.Osds;
        Config = previousState.Config;
        Mutes = previousState.Mutes;
        DiskAllowances = previousState.DiskAllowances;
        Certificates = previousState.Certificates;
        Secrets = previousState.Secrets;
        Log = previousState.Log;
        Crashes = previousState.Crashes;
        Services = previousState.Services;
        Volumes = previousState.Volumes;
        Operations = previousState.Operations;
        SafetyRevision = previousState.SafetyRevision;
    }

    public MonitorState PreviousState { get; }

    /// <summary>The map before the entry.</summary>
    public OsdMap PreviousMap { get; }

    /// <summary>The map after the entry, except for its epoch.</summary>
    public OsdMap Map
    {
        get
        {
            if (_newOsds is not null)
            {
                _map = _map with { Osds = ImmutableCollectionsMarshal.AsImmutableArray(_newOsds) };
                _newOsds = null;
            }

            return _map;
        }
        set
        {
            if (_newOsds is not null || !ReferenceEquals(_map, value))
            {
                MapEdits++;
            }

            _map = value;
            _newOsds = null;
        }
    }

    /// <summary>Increases whenever the map, or the reason for one of its changes, is modified.</summary>
    public int MapEdits { get; private set; }

    /// <summary>The epoch that changes will be part of.</summary>
    public Epoch NextEpoch => PreviousMap.Epoch.Next;

    /// <inheritdoc cref="MonitorState.StampUnixMs"/>
    public long StampUnixMs => PreviousState.StampUnixMs;

    /// <inheritdoc cref="MonitorState.ClockMs"/>
    public long ClockMs => PreviousState.ClockMs;

    public Limits Limits { get; }

    /// <summary>The feature level that applies to the entry. See <see cref="Maps.FeatureLevel"/>.</summary>
    public uint FeatureLevel { get; }

    /// <summary>Whether release 0.1 wrote the entry, which must then be replayed by that release's rules.</summary>
    public bool IsFromRelease01 => FeatureLevel < Maps.FeatureLevel.Release02;

    public ImmutableSortedDictionary<OsdId, OsdRecord> Osds { get; set; }

    public ImmutableSortedDictionary<ConfigKey, string> Config { get; set; }

    public ImmutableSortedDictionary<string, HealthMute> Mutes { get; set; }

    public Keys.CertificateRegistry Certificates { get; set; }

    public Hosts.DiskAllowanceTable DiskAllowances { get; set; }

    public Secrets.SecretStore Secrets { get; set; }

    public ClusterLog Log { get; set; }

    public CrashReportStore Crashes { get; set; }

    public ServiceRegistry Services { get; set; }

    public Volumes.VolumeCatalog Volumes { get; set; }

    public OperationTable Operations { get; set; }

    public ulong SafetyRevision { get; set; }

    /// <summary>The epoch before which the history can be trimmed, or none if no trim was requested.</summary>
    public Epoch TrimBefore { get; set; }

    public List<StateEvent> Events { get; } = [];

    public OsdRecord GetOsdRecord(OsdId osd) => Osds.GetValueOrDefault(osd, OsdRecord.None);

    public void SetOsdRecord(OsdId osd, OsdRecord record) => Osds = Osds.SetItem(osd, record);

    /// <summary>
    /// Returns the state of an OSD in <see cref="Map"/>. Between calls to <see cref="SetOsd"/>, this is cheaper than
    /// reading the map.
    /// </summary>
    public OsdState? GetOsd(OsdId osd)
    {
        if (_newOsds is null)
        {
            return _map.GetOsd(osd);
        }

        bool isInRange = (uint)osd.Value < _newOsds.Length;
        return isInRange ? _newOsds[osd.Value] : null;
    }

    /// <summary>Sets the state of an OSD in <see cref="Map"/>. A null state removes the OSD.</summary>
    public void SetOsd(OsdId osd, OsdState? state)
    {
        _newOsds ??= _map.Osds.AsSpan().ToArray();
        if (_newOsds.Length <= osd.Value)
        {
            Array.Resize(ref _newOsds, osd.Value + 1);
        }

        _newOsds[osd.Value] = state;
        MapEdits++;
    }

    public void SetPool(Pool pool) => Map = Map with { Pools = Map.Pools.SetItem(pool.Id, pool) };

    /// <summary>Stores a namespace's state, or removes it from the map if the state is empty.</summary>
    public void SetNamespace(NamespaceState state) => Map = Map.WithNamespace(state, NextEpoch);

    /// <summary>
    /// Records why an OSD went up, down, in or out. The reason appears in the change's event and in the cluster log.
    /// </summary>
    public void SetChangeReason(OsdId osd, string reason)
    {
        _reasons[osd] = reason;
        MapEdits++;
    }

    public string? GetChangeReason(OsdId osd) => _reasons.GetValueOrDefault(osd);

    /// <summary>Returns the reason as the suffix of a message, or an empty string if there is no reason.</summary>
    public string FormatChangeReason(OsdId osd)
    {
        string? reason = GetChangeReason(osd);
        return string.IsNullOrEmpty(reason) ? "" : $": {reason}";
    }
}

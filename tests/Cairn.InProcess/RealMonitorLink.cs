using System.Collections.Immutable;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;

namespace Cairn.InProcess;

/// <summary>Represents the real monitor in the simulated network. Only the simulator's thread uses it.</summary>
internal sealed class RealMonitorLink : IMonitorLink, INetworkNode
{
    /// <summary>A simulated disk has no size, so each OSD reports this much free space.</summary>
    private const ulong CapacityBytes = 1UL << 40;

    private const long IdleReportIntervalMs = 5000;

    private readonly SimCluster _cluster;
    private readonly IReadOnlyList<OsdMonitorSession> _sessions;
    private readonly string _adminAddress;
    private readonly List<OsdMap> _maps = [];
    private readonly Dictionary<int, long> _nextIdleReportMs = [];

    public RealMonitorLink(SimCluster cluster, IReadOnlyList<OsdMonitorSession> sessions, string adminAddress)
    {
        _cluster = cluster;
        _sessions = sessions;
        _adminAddress = adminAddress;
        cluster.Network.Attach(Address.Monitor, this);
    }

    public bool IsRunning => true;

    public int ProcessNumber => 0;

    public void OnConnectionLost(Address other) { }

    /// <summary>Passes the monitor's next map to the OSDs.</summary>
    public void Publish(OsdMap map)
    {
        _maps.Add(map);
        foreach (SimOsd osd in _cluster.Osds)
        {
            SendMaps(osd, [map]);
        }
    }

    public void OnMapRequest(Address by, Epoch after)
    {
        List<OsdMap> newer = _maps.FindAll(map => map.Epoch > after);
        SendMaps(_cluster.Osds[by.Number], newer);
    }

    public void OnHistoryRequest(SimOsd by, Epoch from, Action<IReadOnlyList<OsdMap>> answer)
    {
        List<OsdMap> history = _maps.FindAll(map => map.Epoch >= from);
        _cluster.Network.Send(Address.Monitor, by.Address, () => answer(history));
    }

    public void Boot(OsdId osd, Guid uuid, string address, ulong incarnation, uint generation, OsdId[] reached)
    {
        OsdBootRequest request = new()
        {
            Osd = osd.Value,
            Uuid = WireGuid.Write(uuid),
            DataAddress = address,
            HeartbeatAddress = address,
            AdminAddress = _adminAddress,
            Newest = _maps[^1].ToWire(),
            Location =
            {
                new CrushLocation { Type = "root", Name = "default" },
                new CrushLocation { Type = "host", Name = $"host{osd.Value}" },
            },
            CrushWeight = 1,
            UpdateCrush = true,
            Incarnation = incarnation,
            Reached = { reached.Select(static peer => peer.Value) },
            FeatureLevel = FeatureLevel.Latest,
        };
        _sessions[osd.Value].Send((monitor, call) => monitor.OsdBootAsync(request, call));
    }

    public void OnUpThruRequest(OsdId osd, Epoch upFrom, Epoch epoch)
    {
        OsdAliveRequest request = new()
        {
            Osd = osd.Value,
            UpFrom = upFrom.Value,
            WantUpThru = epoch.Value,
        };
        _sessions[osd.Value].Send((monitor, call) => monitor.OsdAliveAsync(request, call));
    }

    public void OnPgTempRequest(OsdId by, Epoch upFrom, PgId pg, ImmutableArray<OsdId> acting)
    {
        OsdPgTempRequest.Types.Entry entry = new()
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            Acting = { acting.Select(static osd => osd.Value) },
        };
        OsdPgTempRequest request = new()
        {
            Osd = by.Value,
            UpFrom = upFrom.Value,
            Entries = { entry },
        };
        _sessions[by.Value].Send((monitor, call) => monitor.OsdPgTempAsync(request, call));
    }

    public void OnStatsReport(OsdStat stat, IReadOnlyList<PgStat> pgs)
    {
        // The OSDs look for changed PGs often, so that tests wait only briefly. Most of those reports are empty.
        long nowMs = _cluster.Events.NowMs;
        if (pgs.Count == 0 && nowMs < _nextIdleReportMs.GetValueOrDefault(stat.Osd))
        {
            return;
        }

        _nextIdleReportMs[stat.Osd] = nowMs + IdleReportIntervalMs;
        OsdStat osd = new(stat)
        {
            CapacityBytes = CapacityBytes,
            AvailableBytes = CapacityBytes,
            Version = ReleaseVersion.Text,
            FeatureLevel = FeatureLevel.Latest,
        };
        _sessions[stat.Osd]
            .Report(
                new ReportStatsRequest
                {
                    Osd = osd,
                    Newest = _maps[^1].ToWire(),
                    Pgs = { pgs },
                }
            );
    }

    private void SendMaps(SimOsd osd, List<OsdMap> maps) =>
        _cluster.Network.Send(Address.Monitor, osd.Address, () => osd.OnMaps(maps, past: null, oldest: _maps[0].Epoch));
}

using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Liveness;
using Cairn.Osd.Heartbeats;
using Cairn.Pg.Hosting;

namespace Cairn.Simulation.Partitions;

/// <summary>
/// An OSD without data. The product's code chooses its heartbeat peers, finds their failures, and says whom to probe
/// before a boot. Only the timers and the connections are modeled.
/// </summary>
internal sealed class PartitionOsd(PartitionCluster cluster, OsdId id, long phaseMs)
{
    private const long IntervalMs = 1000;
    private const long GraceMs = 5000;
    private const long StatsIntervalMs = 5000;
    private const long ProbeTimeoutMs = 2000;

    private HeartbeatTable _table = new(GraceMs, IntervalMs);
    private LocalPgMapping? _view;
    private BootAttempt? _attempt;
    private long _statsDueMs;
    private ulong _incarnation = 1;
    private Epoch _upFrom;

    /// <summary>A boot request that waits for the probes of unreachable peers to time out.</summary>
    private sealed record BootAttempt(OsdId[] Reached, long SendAtMs);

    public OsdId Id => id;

    public bool IsRunning { get; private set; } = true;

    public bool IsPaused { get; set; }

    public bool IsResponsive => IsRunning && !IsPaused;

    /// <summary>The OSDs with which it shares PGs or heartbeats.</summary>
    public IEnumerable<OsdId> Peers => _table.Peers;

    public void Kill() => IsRunning = false;

    public void Restart()
    {
        IsRunning = true;
        IsPaused = false;
        _incarnation++;
        _upFrom = Epoch.None;
        _attempt = null;
        _view = null;
        _table = new HeartbeatTable(GraceMs, IntervalMs);
    }

    public void Tick()
    {
        if (!IsResponsive || cluster.NowMs % IntervalMs != phaseMs)
        {
            return;
        }

        FollowMap();
        bool isUp = cluster.Map.GetOsd(id) is { Up: true } state && state.UpFrom == _upFrom;
        if (!isUp)
        {
            TryBoot();
            return;
        }

        SendStatsIfDue();
        SendHeartbeats();
    }

    private void FollowMap()
    {
        if (_view?.Map.Epoch != cluster.Map.Epoch)
        {
            _view = LocalPgMapping.Create(cluster.Map, id, _view);
            _table.SetPeers(HeartbeatPeerSelector.Select(cluster.Map, id, _view.PgPeers), cluster.NowMs);
        }
    }

    private void TryBoot()
    {
        _attempt ??= Probe();
        if (cluster.NowMs >= _attempt.SendAtMs)
        {
            _upFrom = cluster.Boot(id, _incarnation, _attempt.Reached) ?? _upFrom;
            _attempt = null;
        }
    }

    private BootAttempt Probe()
    {
        ImmutableArray<OsdId> peers = HoldPolicy.GetPeersToProbe(cluster.Map, id, isSameProcess: _upFrom > Epoch.None);
        OsdId[] reached = [.. peers.Where(peer => cluster[peer].IsResponsive && cluster.Network.IsIntact(id, peer))];
        long durationMs = reached.Length == peers.Length ? 0 : ProbeTimeoutMs;
        return new BootAttempt(reached, cluster.NowMs + durationMs);
    }

    private void SendStatsIfDue()
    {
        if (cluster.NowMs >= _statsDueMs)
        {
            _statsDueMs = cluster.NowMs + StatsIntervalMs;
            cluster.RecordStats(id, _upFrom, _table.Peers);
        }
    }

    private void SendHeartbeats()
    {
        _table.RecordPing(cluster.NowMs);
        foreach (OsdId peer in _table.Peers)
        {
            Ping(peer);
        }

        foreach (PeerFailure failure in _table.GetFailures(cluster.NowMs))
        {
            FailureKind kind = failure.ConnectionRefused ? FailureKind.ConnectionRefused : FailureKind.NoResponse;
            cluster.Report(new FailureReport(id, _upFrom, failure.Osd, failure.UpFrom, kind, failure.FailedForMs));
        }
    }

    private void Ping(OsdId peer)
    {
        Epoch peerUpFrom = cluster.Map.GetOsd(peer)!.UpFrom;
        bool canConnect = cluster.Network.CanConnect(id, peer);
        if (!canConnect && cluster.Network.RefusesConnections)
        {
            _table.RecordConnectionRefused(peer, peerUpFrom);
        }

        if (!canConnect || !cluster[peer].IsResponsive)
        {
            return;
        }

        bool shouldRetract = _table.RecordReply(peer, cluster.NowMs);
        if (shouldRetract)
        {
            cluster.Report(new FailureReport(id, _upFrom, peer, peerUpFrom, FailureKind.StillAlive, FailedForMs: 0));
        }
    }
}

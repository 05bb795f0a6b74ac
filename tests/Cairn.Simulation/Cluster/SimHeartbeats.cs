using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Osd.Heartbeats;
using Cairn.Pg.Inputs;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Pings every OSD that is up, and reports its own statistics and the failures that the product's table finds.
/// </summary>
/// <remarks>
/// A silent peer is reported with the next ping, which is up to one interval later than a real OSD reports it.
/// </remarks>
public sealed class SimHeartbeats(SimCluster simCluster, SimOsd simOsd, SimOsdProcess process)
{
    private readonly HeartbeatTable _table = new(
        simCluster.Options.HeartbeatGraceUs / 1000,
        simCluster.Options.HeartbeatIntervalUs / 1000
    );

    private long NowMs => simCluster.Events.NowMs;

    public OsdStat Describe()
    {
        var stat = new OsdStat
        {
            Osd = simOsd.Id.Value,
            UpFrom = process.UpFrom.Value,
            HeartbeatPeers = { _table.Peers.Select(static o => o.Value) },
            Host = simOsd.Host,
            ReportIntervalMs = (ulong)simCluster.Options.ReportIntervalUs / 1000,
        };
        if (simOsd.CapacityBytes > 0)
        {
            long usedBytes = simOsd.UsedBytes;
            stat.CapacityBytes = (ulong)simOsd.CapacityBytes;
            stat.UsedBytes = (ulong)usedBytes;
            stat.AvailableBytes = (ulong)Math.Max(0, simOsd.CapacityBytes - usedBytes);
            stat.Full = simOsd.Fullness == StoreFullness.Full;
        }

        return stat;
    }

    public void SendHeartbeats()
    {
        OsdStat stat = Describe();
        simOsd.SendToMonitor(() => simCluster.MonitorLink.OnStatsReport(stat, []));

        _table.SetPeers(ListPeers(), NowMs);
        _table.RecordPing(NowMs);
        foreach (OsdId peer in _table.Peers)
        {
            Ping(peer, process.Map.GetOsd(peer)!.DataAddress);
        }

        ReportFailures();
    }

    public void OnConnectionRefused(OsdId peer)
    {
        bool isNewFailure = _table.RecordConnectionRefused(peer, process.Map.GetOsd(peer)!.UpFrom);
        if (isNewFailure)
        {
            ReportFailures();
        }
    }

    private IEnumerable<(OsdId Osd, Epoch UpFrom)> ListPeers()
    {
        foreach (SimOsd peer in simCluster.Osds)
        {
            if (peer != simOsd && process.Map.GetOsd(peer.Id) is { Up: true } state)
            {
                yield return (peer.Id, state.UpFrom);
            }
        }
    }

    private void OnReply(OsdId peer, long pingSentMs)
    {
        bool shouldRetract = _table.RecordReply(peer, pingSentMs);
        if (shouldRetract && process.Map.GetOsd(peer) is { Up: true } state)
        {
            Report(peer, state.UpFrom, FailureKind.StillAlive, failedForMs: 0);
        }
    }

    private void ReportFailures()
    {
        foreach (PeerFailure failure in _table.GetFailures(NowMs))
        {
            FailureKind kind = failure.ConnectionRefused ? FailureKind.ConnectionRefused : FailureKind.NoResponse;
            Report(failure.Osd, failure.UpFrom, kind, failure.FailedForMs);
        }
    }

    private void Report(OsdId peer, Epoch upFrom, FailureKind kind, long failedForMs)
    {
        var report = new FailureReport(simOsd.Id, process.UpFrom, peer, upFrom, kind, failedForMs);
        simOsd.SendToMonitor(() => simCluster.Monitor.OnFailureReport(report));
    }

    /// <param name="address">
    /// The peer's address in the map. The ping is not answered if the peer now has a different address.
    /// </param>
    private void Ping(OsdId peer, string address)
    {
        SimOsd target = simCluster.Osds[peer.Value];
        int processNumber = simOsd.ProcessNumber;
        long sentMs = NowMs;
        simCluster.Network.Send(simOsd.Address, target.Address, () => target.Run(AnswerPing));

        void AnswerPing()
        {
            if (target.Process!.NetworkAddress == address)
            {
                simCluster.Network.Send(target.Address, simOsd.Address, ReceiveReply);
            }
        }

        void ReceiveReply() => simOsd.RunInProcess(processNumber, () => OnReply(peer, sentMs));
    }
}

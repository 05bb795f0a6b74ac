using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>Pings every OSD that is up, reports those that do not reply within the grace period, and reports its own statistics.</summary>
public sealed class SimHeartbeats(SimCluster simCluster, SimOsd simOsd, SimOsdProcess process)
{
    private readonly Dictionary<OsdId, (string Address, long SinceUs)> _lastReply = [];
    private readonly HashSet<OsdId> _reported = [];

    public OsdStat Describe() => new()
    {
        Osd = simOsd.Id.Value, UpFrom = process.UpFrom.Value, HeartbeatPeers = { _lastReply.Keys.Select(static o => o.Value).Order() },
    };

    public void SendHeartbeats()
    {
        long now = simCluster.Events.NowUs;
        OsdStat stat = Describe();
        simCluster.Network.Send(simOsd.Address, Address.Monitor, () => simCluster.MonitorLink.OnStatsReport(stat, []));
        for (int i = 0; i < process.Map.Osds.Length; i++)
        {
            var peer = new OsdId(i);
            if (peer == simOsd.Id || process.Map.GetOsd(peer) is not { Up: true } state)
            {
                _lastReply.Remove(peer);
                _reported.Remove(peer);
                continue;
            }

            if (!_lastReply.TryGetValue(peer, out var lastReply) || lastReply.Address != state.DataAddress)
            {
                _lastReply[peer] = lastReply = (state.DataAddress, now);
            }

            Ping(peer, state.DataAddress);
            if (now - lastReply.SinceUs > simCluster.Options.HeartbeatGraceUs)
            {
                _reported.Add(peer);
                Report(peer, state.UpFrom, FailureKind.NoResponse);
            }
        }
    }

    public void OnReply(OsdId peer)
    {
        if (!_lastReply.TryGetValue(peer, out var lastReply))
        {
            return;
        }

        _lastReply[peer] = (lastReply.Address, simCluster.Events.NowUs);
        if (_reported.Remove(peer))
        {
            if (process.Map.GetOsd(peer) is { Up: true } state)
            {
                Report(peer, state.UpFrom, FailureKind.StillAlive);
            }
        }
    }

    private void Report(OsdId peer, Epoch upFrom, FailureKind kind)
    {
        var report = new FailureReport(simOsd.Id, process.UpFrom, peer, upFrom, kind, simCluster.Options.HeartbeatGraceUs / 1000);
        simCluster.Network.Send(simOsd.Address, Address.Monitor, () => simCluster.Monitor.OnFailureReport(report));
    }

    private void Ping(OsdId peer, string address)
    {
        SimOsd other = simCluster.Osds[peer.Value];
        int life = simOsd.ProcessNumber;
        simCluster.Network.Send(simOsd.Address, other.Address, () => other.Run(() =>
        {
            if (other.Process!.NetworkAddress != address)
            {
                return;
            }

            simCluster.Network.Send(other.Address, simOsd.Address, () => simOsd.Run(() =>
            {
                if (simOsd.ProcessNumber == life)
                {
                    process.OnHeartbeatReply(peer);
                }
            }));
        }));
    }
}

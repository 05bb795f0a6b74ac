using Cairn.Maps;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>Checks that an unresponsive OSD does not stay up for long, no matter how many others fail with it.</summary>
/// <remarks>
/// The monitors wait for the verdict of a peer that is running, because a missing report alone may be a bad link to them. A peer needs the
/// heartbeat grace period for that. The time limit therefore restarts when a peer comes up and no other has been running since it began.
/// </remarks>
public sealed class FailureDetectionChecker : IChecker
{
    private const long PollIntervalUs = 500_000;

    private readonly Dictionary<OsdId, (Epoch UpFrom, long SinceUs)> _silent = [];
    private readonly Dictionary<OsdId, (Epoch UpFrom, long SinceUs)> _responsive = [];
    private readonly List<Violation> _violations = [];

    public void Start(SimCluster simCluster) => simCluster.Events.Schedule(PollIntervalUs, () =>
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            TrackPeer(simCluster, osd);
        }

        foreach (SimOsd osd in simCluster.Osds)
        {
            CheckOsd(simCluster, osd);
        }

        Start(simCluster);
    });

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    private void TrackPeer(SimCluster simCluster, SimOsd peer)
    {
        if (simCluster.Monitor.Map.GetOsd(peer.Id) is not { Up: true } state || peer is not { IsRunning: true, IsPaused: false })
        {
            _responsive.Remove(peer.Id);
        }
        else if (_responsive.GetValueOrDefault(peer.Id).UpFrom != state.UpFrom)
        {
            _responsive[peer.Id] = (state.UpFrom, simCluster.Events.NowUs);
            long longestRunningSinceUs = _responsive.Values.Min(static r => r.SinceUs);
            foreach ((OsdId osd, (Epoch upFrom, long sinceUs)) in _silent.ToArray())
            {
                _silent[osd] = (upFrom, Math.Max(sinceUs, longestRunningSinceUs));
            }
        }
    }

    private void CheckOsd(SimCluster simCluster, SimOsd osd)
    {
        // Without a quorum, no OSD can be marked down.
        if (simCluster.Monitor.Map.GetOsd(osd.Id) is not { Up: true } state || !simCluster.Monitor.HasQuorum
            || simCluster.Monitor.HasLostHistory
            || osd is { IsRunning: true, IsPaused: false })
        {
            _silent.Remove(osd.Id);
            return;
        }

        if (!_silent.TryGetValue(osd.Id, out var silent) || silent.UpFrom != state.UpFrom)
        {
            _silent[osd.Id] = silent = (state.UpFrom, simCluster.Events.NowUs);
        }

        if (simCluster.Events.NowUs - silent.SinceUs > SimMonitor.GetDetectionTimeoutUs(simCluster.Options) && _violations.Count == 0)
        {
            _violations.Add(new Violation(
                "unresponsive OSDs are marked down",
                $"{osd.Id} has been unresponsive since {silent.SinceUs / 1_000_000.0:0.0} s, "
                + $"but is still up at {simCluster.Events.NowUs / 1_000_000.0:0.0} s"));
        }
    }
}

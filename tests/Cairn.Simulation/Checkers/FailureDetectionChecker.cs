using Cairn.Maps;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that an unresponsive OSD does not stay up for long, no matter how many others fail with it.
/// </summary>
public sealed class FailureDetectionChecker : IChecker
{
    private const long PollIntervalUs = 500_000;

    private readonly Dictionary<OsdId, (Epoch UpFrom, long SinceUs)> _silent = [];
    private readonly List<Violation> _violations = [];

    public void Start(SimCluster simCluster) => simCluster.Events.Schedule(PollIntervalUs, () =>
        {
            foreach (SimOsd osd in simCluster.Osds)
            {
                CheckOsd(simCluster, osd);
            }

            Start(simCluster);
        });

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    private void CheckOsd(SimCluster simCluster, SimOsd osd)
    {
        // Without a quorum, no OSD can be marked down.
        if (
            simCluster.Monitor.Map.GetOsd(osd.Id) is not { Up: true } state
            || !simCluster.Monitor.HasQuorum
            || simCluster.Monitor.HasLostHistory
            || osd is { IsRunning: true, IsPaused: false }
        )
        {
            _silent.Remove(osd.Id);
            return;
        }

        if (!_silent.TryGetValue(osd.Id, out var silent) || silent.UpFrom != state.UpFrom)
        {
            _silent[osd.Id] = silent = (state.UpFrom, simCluster.Events.NowUs);
        }

        if (
            simCluster.Events.NowUs - silent.SinceUs > SimMonitor.GetDetectionTimeoutUs(simCluster.Options)
            && _violations.Count == 0
        )
        {
            _violations.Add(
                new Violation(
                    "unresponsive OSDs are marked down",
                    $"{osd.Id} has been unresponsive since {silent.SinceUs / 1_000_000.0:0.0} s, "
                        + $"but is still up at {simCluster.Events.NowUs / 1_000_000.0:0.0} s"
                )
            );
        }
    }
}

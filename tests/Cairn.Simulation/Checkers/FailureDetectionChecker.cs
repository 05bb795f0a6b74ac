using Cairn.Maps;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that an unresponsive OSD does not stay up for long, no matter how many others fail with it.
/// </summary>
public sealed class FailureDetectionChecker : IChecker
{
    private const long PollIntervalUs = 500_000;

    private readonly Dictionary<OsdId, Silence> _silent = [];
    private readonly List<Violation> _violations = [];

    public void Start(SimCluster simCluster) => simCluster.Events.Schedule(PollIntervalUs, () => Poll(simCluster));

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    private void Poll(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            CheckOsd(simCluster, osd);
        }

        Start(simCluster);
    }

    private void CheckOsd(SimCluster simCluster, SimOsd osd)
    {
        SimMonitor monitor = simCluster.Monitor;
        OsdState? state = monitor.Map.GetOsd(osd.Id);
        bool canMarkDown = monitor.HasQuorum && !monitor.HasLostHistory;
        bool isResponsive = osd.IsRunning && !osd.IsPaused;
        if (state is not { Up: true } || !canMarkDown || isResponsive)
        {
            _silent.Remove(osd.Id);
            return;
        }

        long nowUs = simCluster.Events.NowUs;
        if (!_silent.TryGetValue(osd.Id, out Silence silence) || silence.UpFrom != state.UpFrom)
        {
            silence = new Silence(state.UpFrom, nowUs);
            _silent[osd.Id] = silence;
        }

        bool isOverdue = nowUs - silence.SinceUs > SimMonitor.GetDetectionTimeoutUs(simCluster.Options);
        if (isOverdue && _violations.Count == 0)
        {
            _violations.Add(
                new Violation(
                    "unresponsive OSDs are marked down",
                    $"{osd.Id} has been unresponsive since {silence.SinceUs / 1_000_000.0:0.0} s, "
                        + $"but is still up at {nowUs / 1_000_000.0:0.0} s"
                )
            );
        }
    }

    /// <param name="UpFrom">The epoch in which the OSD was marked up. A new boot starts a new silence.</param>
    /// <param name="SinceUs">When the OSD was first found unresponsive while the monitors could mark it down.</param>
    private readonly record struct Silence(Epoch UpFrom, long SinceUs);
}

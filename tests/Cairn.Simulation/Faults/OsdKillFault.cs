using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Kills one or several OSDs and restarts them after a while, before or after they are marked down or out.
/// </summary>
/// <param name="allShare">The probability that all OSDs die at the same time, as in a power failure.</param>
public sealed class OsdKillFault(long meanGapUs, long downtimeMaxUs, double allShare) : RepeatedFault(meanGapUs)
{
    /// <summary>The time from announcing a shutdown to the process exit.</summary>
    private const long StopUs = 300_000;

    private const double CleanStopShare = 0.2;
    private const long DowntimeMinUs = 10_000;
    private const long ShortDowntimeMaxUs = 2_000_000;
    private const long ReportDelayMinUs = 1_000;
    private const long ReportDelayMaxUs = 500_000;

    private bool _isHealed;

    public override void Heal(SimCluster simCluster)
    {
        _isHealed = true;
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Start();
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        int victimCount = PickVictimCount(random, simCluster.Osds.Count);
        List<SimOsd> osds = [.. simCluster.Osds];
        random.Shuffle(osds);

        foreach (SimOsd victim in osds.Take(victimCount))
        {
            long longestUs = random.NextBool(0.5) ? ShortDowntimeMaxUs : downtimeMaxUs;
            long downtimeUs = random.NextInRange(DowntimeMinUs, longestUs);
            if (random.NextBool(CleanStopShare))
            {
                Stop(simCluster, victim);
                downtimeUs += StopUs;
            }
            else
            {
                Kill(simCluster, random, victim);
            }

            simCluster.Events.Schedule(downtimeUs, victim.Start);
        }
    }

    private int PickVictimCount(SeededRandom random, int osdCount)
    {
        if (random.NextBool(allShare))
        {
            return osdCount;
        }

        if (random.NextBool(0.7))
        {
            return 1;
        }

        return (int)random.NextInRange(1, osdCount);
    }

    private static void Kill(SimCluster simCluster, SeededRandom random, SimOsd victim)
    {
        string? address = victim.Process is { HasMap: true } process ? process.NetworkAddress : null;
        victim.Kill();
        if (address is not null && random.NextBool(0.5))
        {
            // Connections are refused, so the victim's peers report it to the monitor immediately.
            long delayUs = random.NextInRange(ReportDelayMinUs, ReportDelayMaxUs);
            simCluster.Events.Schedule(delayUs, () =>
                simCluster.Monitor.MarkDown(victim.Id, address, DownCause.ProcessGone)
            );
        }
    }

    /// <summary>Shuts an OSD down cleanly: it notifies the monitor, and exits a moment later.</summary>
    private void Stop(SimCluster simCluster, SimOsd victim)
    {
        if (victim.IsPaused || victim.Process is not { HasMap: true } process)
        {
            return;
        }

        process.AnnounceStop();
        simCluster.Events.Schedule(StopUs, () => FinishStop(victim));
    }

    private void FinishStop(SimOsd victim)
    {
        victim.Kill();

        // An OSD that stops after the faults have ended restarts immediately.
        if (_isHealed)
        {
            victim.Start();
        }
    }
}

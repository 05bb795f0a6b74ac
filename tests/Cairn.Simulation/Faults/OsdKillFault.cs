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
        bool all = random.NextBool(allShare);
        int count =
            all ? simCluster.Osds.Count
            : random.NextBool(0.7) ? 1
            : random.NextInRange(1, simCluster.Osds.Count) is var many ? (int)many
            : 1;
        var victims = simCluster.Osds.ToList();
        random.Shuffle(victims);
        foreach (SimOsd victim in victims.Take(count))
        {
            long downtimeUs = random.NextBool(0.5)
                ? random.NextInRange(10_000, 2_000_000)
                : random.NextInRange(10_000, downtimeMaxUs);
            if (random.NextBool(0.2))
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

    private static void Kill(SimCluster simCluster, SeededRandom random, SimOsd victim)
    {
        string? address = victim.Process is { HasMap: true } process ? process.NetworkAddress : null;
        victim.Kill();
        if (address is not null && random.NextBool(0.5))
        {
            // Connections are refused, so its peers report it to the monitor immediately.
            simCluster.Events.Schedule(random.NextInRange(1_000, 500_000), () =>
                simCluster.Monitor.MarkDown(victim.Id, address, DownCause.ProcessGone)
            );
        }
    }

    private void Stop(SimCluster simCluster, SimOsd victim)
    {
        if (victim is { Process.HasMap: true, IsPaused: false })
        {
            victim.Process.AnnounceStop();
            simCluster.Events.Schedule(StopUs, () =>
            {
                victim.Kill();
                if (_isHealed)
                {
                    victim.Start(); // An OSD that stops after the faults have ended restarts immediately.
                }
            });
        }
    }
}

using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Makes several or all hosts unresponsive at the same time, as when a rack loses power. No connection is refused, and
/// hardly any OSD is left to report the failures.
/// </summary>
public sealed class HostOutageFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LengthMinUs = 1_000_000;
    private const long ResumeJitterMaxUs = 500_000;

    public override void Heal(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Resume();
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        List<SimOsd> osds = [.. simCluster.Osds];
        random.Shuffle(osds);
        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        int victimCount = (int)random.NextInRange(2, osds.Count + 1);

        foreach (SimOsd victim in osds.Take(victimCount))
        {
            victim.Pause();
            long jitterUs = random.NextInRange(0, ResumeJitterMaxUs);
            simCluster.Events.Schedule(lengthUs + jitterUs, victim.Resume);
        }
    }
}

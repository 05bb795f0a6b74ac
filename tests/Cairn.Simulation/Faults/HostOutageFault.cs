using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Makes several or all hosts unresponsive at the same time, as when a rack loses power. No connection is refused, and
/// hardly any OSD is left to report the failures.
/// </summary>
public sealed class HostOutageFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Resume();
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        var victims = simCluster.Osds.ToList();
        random.Shuffle(victims);
        long length = random.NextInRange(1_000_000, lengthMaxUs);
        foreach (SimOsd victim in victims.Take((int)random.NextInRange(2, victims.Count + 1)))
        {
            victim.Pause();
            simCluster.Events.Schedule(length + random.NextInRange(0, 500_000), victim.Resume);
        }
    }
}

using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Pauses an OSD as SIGSTOP does. It resumes later with old maps, old messages, and leases that it must not trust.
/// </summary>
public sealed class OsdPauseFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LengthMinUs = 10_000;

    public override void Heal(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Resume();
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        SimOsd victim = random.Pick(simCluster.Osds);
        victim.Pause();

        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, victim.Resume);
    }
}

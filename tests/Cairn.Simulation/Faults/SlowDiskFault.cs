using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>Slows down a disk by a large factor for a while.</summary>
public sealed class SlowDiskFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LengthMinUs = 100_000;

    public override void Heal(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Disk.SlowdownFactor = 1;
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        SimOsd osd = random.Pick(simCluster.Osds);
        osd.Disk.SlowdownFactor = (int)random.NextInRange(5, 100);

        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, () => osd.Disk.SlowdownFactor = 1);
    }
}

using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>A fault that is injected repeatedly, at random intervals around a mean.</summary>
public abstract class RepeatedFault(long meanGapUs) : IFault
{
    public void Start(SimCluster simCluster, SeededRandom random, long untilUs) =>
        ScheduleNext(simCluster, random, untilUs);

    public abstract void Heal(SimCluster simCluster);

    protected abstract void Inject(SimCluster simCluster, SeededRandom random, long untilUs);

    private void ScheduleNext(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        long gapUs = random.NextInRange(0, 2 * meanGapUs);
        simCluster.Events.Schedule(gapUs, () => InjectAndRepeat(simCluster, random, untilUs));
    }

    private void InjectAndRepeat(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (simCluster.Events.NowUs >= untilUs)
        {
            return;
        }

        Inject(simCluster, random, untilUs);
        ScheduleNext(simCluster, random, untilUs);
    }
}

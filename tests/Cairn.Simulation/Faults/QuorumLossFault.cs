using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>The monitors lose their quorum for a while, so the map does not change.</summary>
public sealed class QuorumLossFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LengthMinUs = 100_000;

    public override void Heal(SimCluster simCluster) => simCluster.Monitor.HasQuorum = true;

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        simCluster.Trace("mon: no quorum");
        simCluster.Monitor.HasQuorum = false;

        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, () => simCluster.Monitor.HasQuorum = true);
    }
}

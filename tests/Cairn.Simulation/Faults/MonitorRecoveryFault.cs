using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// All monitors are lost, and are rebuilt from the OSDs' maps or restored from an older backup. They know none of the
/// open volumes, and each pool's catalog is unavailable until it has been loaded from its volume directory.
/// </summary>
public sealed class MonitorRecoveryFault(long meanGapUs, long loadMaxUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster) { }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (simCluster.Monitor.HasLeader)
        {
            simCluster.Coverage.Count("fault", "monitors recovered");
            simCluster.Monitor.Recover(random, loadMaxUs);
        }
    }
}

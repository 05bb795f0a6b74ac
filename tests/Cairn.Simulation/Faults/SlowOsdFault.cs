using Cairn.Maps;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Marks OSDs as slow, drains them and restores them at random, which changes primaries and the shards that are read.
/// The monitors' policy is too patient to do that within a run.
/// </summary>
public sealed class SlowOsdFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    /// <summary>Marks the drained OSDs in again, but leaves the first OSD slow. The PGs must become clean anyway.</summary>
    public override void Heal(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            Propose(simCluster, osd.Id, SlowDiskAction.Restore);
        }

        Propose(simCluster, simCluster.Osds[0].Id, SlowDiskAction.Avoid);
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        OsdId osd = random.Pick(simCluster.Osds).Id;
        SlowDiskAction action = random.Pick([SlowDiskAction.Avoid, SlowDiskAction.Drain, SlowDiskAction.Restore]);
        Propose(simCluster, osd, action);
    }

    private static void Propose(SimCluster simCluster, OsdId osd, SlowDiskAction action)
    {
        var step = new SlowDiskStep
        {
            Osd = osd.Value,
            CreatedIn = simCluster.Monitor.Map.GetOsd(osd)?.CreatedIn.Value ?? 0,
            Action = action,
        };
        simCluster.Monitor.Propose(new Change { SlowDiskStep = step });
    }
}

using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Drops all replies to a client while its requests are still executed, until others have written so much that its
/// requests may have been trimmed from the log.
/// </summary>
public sealed class DroppedReplyFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster) => simCluster.Network.UnblockAll();

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        Address client = random.Pick(simCluster.Clients).Address;
        simCluster.Trace($"network: replies to {client} are dropped");
        foreach (SimOsd osd in simCluster.Osds)
        {
            simCluster.Network.Block(osd.Address, client);
        }

        simCluster.Events.Schedule(random.NextInRange(1_000_000, lengthMaxUs), () =>
        {
            foreach (SimOsd osd in simCluster.Osds)
            {
                simCluster.Network.Unblock(osd.Address, client);
            }
        });
    }
}

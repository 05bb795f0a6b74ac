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
    private const long LengthMinUs = 1_000_000;

    public override void Heal(SimCluster simCluster) => simCluster.Network.UnblockAll();

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        Address client = random.Pick(simCluster.Clients).Address;
        simCluster.Trace($"network: replies to {client} are dropped");

        List<DirectedLink> cut = [.. simCluster.Osds.Select(osd => new DirectedLink(osd.Address, client))];
        simCluster.Network.Block(cut);

        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, () => simCluster.Network.Unblock(cut));
    }
}

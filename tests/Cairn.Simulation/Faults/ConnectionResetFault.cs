using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>Breaks a connection from time to time. Messages in flight are lost.</summary>
public sealed class ConnectionResetFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster) { }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        List<Address> everyone = [.. simCluster.Subscribers];
        Address osd = random.Pick(simCluster.Osds).Address;
        Address peer = random.Pick(everyone);
        if (osd != peer)
        {
            simCluster.Network.Break(osd, peer);
        }
    }
}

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
        var everyone = simCluster.Subscribers.ToList();
        Address a = Address.FromOsd(random.Pick(simCluster.Osds).Id);
        Address b = random.Pick(everyone);
        if (a != b)
        {
            simCluster.Network.Break(a, b);
        }
    }
}

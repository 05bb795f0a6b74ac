using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Delays the requests on a client's connections. The client resends them on new connections, and the originals arrive
/// when the resends may have been executed and trimmed from the log.
/// </summary>
public sealed class DelayedRequestFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LengthMinUs = 1_000_000;

    public override void Heal(SimCluster simCluster)
    {
        // Every delay ends with the faults.
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        ClientProcess client = random.Pick(simCluster.Clients);
        simCluster.Trace($"network: requests of {client.Address} are delayed");

        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        client.StallRequests(Math.Min(simCluster.Events.NowUs + lengthUs, untilUs));
    }
}

using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Permanently blocklists a client in the middle of its work, as when another client takes over its volume.
/// </summary>
public sealed class BlocklistFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster)
    {
        // Blocklisting is permanent.
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        ClientProcess[] others = [.. simCluster.Clients.Where(static c => c.IsRunning && !c.IsBlocklisted)];
        if (others.Length > 1)
        {
            ClientProcess client = others[random.NextBelow(others.Length)];
            client.IsBlocklisted = true;
            simCluster.Monitor.Submit(SimCommands.Blocklist(client.BlocklistKey));
        }
    }
}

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
        ClientProcess[] candidates = [.. simCluster.Clients.Where(static c => c.IsRunning && !c.IsBlocklisted)];
        if (candidates.Length <= 1)
        {
            return; // The last working client is never blocklisted.
        }

        ClientProcess victim = random.Pick(candidates);
        victim.IsBlocklisted = true;
        simCluster.Monitor.Submit(SimCommands.Blocklist(victim.BlocklistKey));
    }
}

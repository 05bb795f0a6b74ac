using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Partitions the network, isolates one member, or cuts one link for a while, in one or both directions.
/// </summary>
public sealed class PartitionFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster) => simCluster.Network.UnblockAll();

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        var everyone = simCluster.Subscribers.Append(Address.Monitor).ToList();
        random.Shuffle(everyone);
        int kind = random.NextBelow(5);
        IReadOnlyList<Address> side = kind switch
        {
            0 => [Address.FromOsd(random.Pick(simCluster.Osds).Id)], // Isolate one OSD.
            1 => [.. everyone.Take(1)],
            // Clients that receive no new maps keep using an old primary.
            4 => [.. simCluster.Clients.Where(_ => random.NextBool(0.7)).Select(static c => c.Address)],
            _ => [.. everyone.Take(random.NextBelow(everyone.Count / 2) + 1)],
        };
        IReadOnlyList<Address> others =
            kind == 1 ? [everyone[^1]] // Cut one link.
            : kind == 4 ? [Address.Monitor]
            // Often an OSD loses its peers but not the monitor and clients, which yields a primary that does not know
            // it was replaced.
            : [.. everyone.Except(side).Where(o => kind != 3 || o.Role == Role.Osd)];
        bool blocksOutbound = random.NextBool(0.8),
            blocksInbound = !blocksOutbound || random.NextBool(0.6);
        simCluster.Trace(
            $"network: [{string.Join(' ', side)}] {(blocksOutbound ? "x" : "-")}>{(blocksInbound ? "<x" : "")} the "
                + $"others{(kind == 3 ? " among OSDs" : kind == 4 ? " mon" : "")}"
        );
        var cut = new List<(Address, Address)>();
        foreach (Address a in side)
        {
            foreach (Address b in others)
            {
                if (blocksOutbound)
                {
                    cut.Add((a, b));
                }

                if (blocksInbound)
                {
                    cut.Add((b, a));
                }
            }
        }

        cut.ForEach(c => simCluster.Network.Block(c.Item1, c.Item2));
        simCluster.Events.Schedule(random.NextInRange(50_000, lengthMaxUs), () =>
            cut.ForEach(c => simCluster.Network.Unblock(c.Item1, c.Item2))
        );
    }
}

using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Partitions the network, isolates one member, or cuts one link for a while, in one or both directions.
/// </summary>
public sealed class PartitionFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LengthMinUs = 50_000;

    /// <summary>
    /// The shape of a partition. A kind is picked by its position, so reordering them changes every run.
    /// </summary>
    private enum Kind
    {
        /// <summary>One OSD is cut off from all other nodes.</summary>
        IsolatedOsd,

        /// <summary>Two nodes are cut off from each other.</summary>
        SingleLink,

        /// <summary>Up to half of the nodes are cut off from the rest.</summary>
        Split,

        /// <summary>
        /// Up to half of the nodes are cut off from the remaining OSDs only. An OSD that loses its peers but not the
        /// monitor and the clients can become a primary that does not know it was replaced.
        /// </summary>
        SplitFromOsds,

        /// <summary>
        /// Some clients are cut off from the monitor. They receive no new maps, and so keep using an old primary.
        /// </summary>
        ClientsFromMonitor,
    }

    public override void Heal(SimCluster simCluster) => simCluster.Network.UnblockAll();

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        List<Address> everyone = [.. simCluster.Subscribers, Address.Monitor];
        random.Shuffle(everyone);

        Kind kind = random.Pick(Enum.GetValues<Kind>());
        List<Address> side = PickSide(simCluster, random, kind, everyone);
        List<Address> others = GetOtherSide(kind, everyone, side);
        bool blocksOutbound = random.NextBool(0.8);
        bool blocksInbound = !blocksOutbound || random.NextBool(0.6);

        string outboundMark = blocksOutbound ? "x>" : "->";
        string inboundMark = blocksInbound ? "<x" : "";
        simCluster.Trace($"network: [{string.Join(' ', side)}] {outboundMark}{inboundMark} {DescribeOtherSide(kind)}");

        List<DirectedLink> cut = [];
        if (blocksOutbound)
        {
            cut.AddRange(DirectedLink.ListAll(side, others));
        }

        if (blocksInbound)
        {
            cut.AddRange(DirectedLink.ListAll(others, side));
        }

        simCluster.Network.Block(cut);
        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, () => simCluster.Network.Unblock(cut));
    }

    /// <summary>Picks the nodes that are cut off.</summary>
    /// <param name="everyone">All nodes, in random order.</param>
    private static List<Address> PickSide(SimCluster simCluster, SeededRandom random, Kind kind, List<Address> everyone)
    {
        switch (kind)
        {
            case Kind.IsolatedOsd:
                return [random.Pick(simCluster.Osds).Address];
            case Kind.SingleLink:
                return [everyone[0]];
            case Kind.ClientsFromMonitor:
                return random.PickSome(simCluster.Clients.Select(static client => client.Address), probability: 0.7);
            default:
                int count = random.NextBelow(everyone.Count / 2) + 1;
                return [.. everyone.Take(count)];
        }
    }

    private static List<Address> GetOtherSide(Kind kind, List<Address> everyone, List<Address> side) =>
        kind switch
        {
            Kind.SingleLink => [everyone[^1]],
            Kind.ClientsFromMonitor => [Address.Monitor],
            Kind.SplitFromOsds => [.. everyone.Except(side).Where(static other => other.Role == Role.Osd)],
            _ => [.. everyone.Except(side)],
        };

    private static string DescribeOtherSide(Kind kind) =>
        kind switch
        {
            Kind.SplitFromOsds => "the others among OSDs",
            Kind.ClientsFromMonitor => "the others mon",
            _ => "the others",
        };
}

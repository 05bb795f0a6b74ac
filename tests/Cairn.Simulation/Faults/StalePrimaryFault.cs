using Cairn.Pg;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Replaces a primary without it or some of its clients learning of that, so that what it still serves is stale and
/// what they still write is divergent. Sometimes it is cut off from everything except those clients, and sometimes
/// messages from its peers, including leases, are delayed.
/// </summary>
public sealed class StalePrimaryFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LengthMinUs = 1_500_000;
    private const long MarkDownDelayMaxUs = 800_000;
    private const long PeerDelayMinUs = 100_000;
    private const long PeerDelayMaxUs = 700_000;

    public override void Heal(SimCluster simCluster)
    {
        simCluster.Network.UnblockAll();
        simCluster.Network.ClearDelays();
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        List<SimOsd> primaries = [.. simCluster.Osds.Where(IsPrimaryOfAnyPg)];
        if (primaries.Count == 0)
        {
            return;
        }

        SimOsd primary = random.Pick(primaries);
        IEnumerable<Address> clients = simCluster.Clients.Select(static client => client.Address);
        List<Address> stale = random.PickSome(clients, probability: 0.6);
        stale.Add(primary.Address);

        bool isIsolated = random.NextBool(0.4);
        List<Address> others = [Address.Monitor];
        if (isIsolated)
        {
            others.AddRange(simCluster.Subscribers.Except(stale));
            simCluster.Trace($"network: [{string.Join(' ', stale)}] are cut off from everything else");
            simCluster.Coverage.Count("fault", "primary isolated with its clients");
        }
        else
        {
            simCluster.Trace($"network: [{string.Join(' ', stale)}] are cut off from the monitor");
            simCluster.Coverage.Count("fault", "primary unaware of being replaced");
        }

        List<DirectedLink> cut = [.. DirectedLink.ListAll(stale, others), .. DirectedLink.ListAll(others, stale)];
        simCluster.Network.Block(cut);
        if (!isIsolated && random.NextBool(0.5))
        {
            DelayMessagesFromPeers(simCluster, random, primary);
        }

        long markDownDelayUs = random.NextInRange(0, MarkDownDelayMaxUs);
        simCluster.Events.Schedule(markDownDelayUs, () => simCluster.Monitor.Submit(SimCommands.MarkDown(primary.Id)));

        long lengthUs = random.NextInRange(LengthMinUs, Math.Max(LengthMinUs, lengthMaxUs));
        simCluster.Events.Schedule(lengthUs, () =>
        {
            simCluster.Network.Unblock(cut);
            simCluster.Network.ClearDelays();
        });
    }

    private static bool IsPrimaryOfAnyPg(SimOsd osd) =>
        osd.Process is not null && osd.Process.Pgs.Any(static host => host.Group.IsPrimary);

    private static void DelayMessagesFromPeers(SimCluster simCluster, SeededRandom random, SimOsd primary)
    {
        long extraUs = random.NextInRange(PeerDelayMinUs, PeerDelayMaxUs);
        foreach (SimOsd peer in simCluster.Osds.Where(osd => osd != primary))
        {
            simCluster.Network.Delay(peer.Address, primary.Address, extraUs);
        }
    }
}

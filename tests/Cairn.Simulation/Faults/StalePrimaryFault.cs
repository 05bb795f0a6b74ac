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

    public override void Heal(SimCluster simCluster)
    {
        simCluster.Network.UnblockAll();
        simCluster.Network.ClearDelays();
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        var primaries = simCluster
            .Osds.Where(static o => o.Process?.Pgs.Any(static p => p.Group.IsPrimary) == true)
            .ToList();
        if (primaries.Count == 0)
        {
            return;
        }

        SimOsd osd = random.Pick(primaries);
        var stale = simCluster
            .Clients.Where(_ => random.NextBool(0.6))
            .Select(static c => c.Address)
            .Append(osd.Address)
            .ToList();
        bool isIsolated = random.NextBool(0.4);
        var others = simCluster
            .Subscribers.Append(Address.Monitor)
            .Except(stale)
            .Where(o => isIsolated || o.Role == Role.Monitor)
            .ToList();
        var cut = stale.SelectMany(b => others.SelectMany(o => new[] { (b, o), (o, b) })).ToList();
        simCluster.Trace(
            $"network: [{string.Join(' ', stale)}] are cut off from {(isIsolated ? "everything else" : "the monitor")}"
        );
        simCluster.Coverage.Count(
            "fault",
            isIsolated ? "primary isolated with its clients" : "primary unaware of being replaced"
        );
        cut.ForEach(c => simCluster.Network.Block(c.Item1, c.Item2));
        if (!isIsolated && random.NextBool(0.5))
        {
            long extraUs = random.NextInRange(100_000, 700_000);
            simCluster
                .Osds.Where(o => o != osd)
                .ToList()
                .ForEach(o => simCluster.Network.Delay(o.Address, osd.Address, extraUs));
        }

        simCluster.Events.Schedule(random.NextInRange(0, 800_000), () =>
            simCluster.Monitor.Submit(SimCommands.MarkDown(osd.Id))
        );
        simCluster.Events.Schedule(random.NextInRange(LengthMinUs, Math.Max(LengthMinUs, lengthMaxUs)), () =>
        {
            cut.ForEach(c => simCluster.Network.Unblock(c.Item1, c.Item2));
            simCluster.Network.ClearDelays();
        });
    }
}

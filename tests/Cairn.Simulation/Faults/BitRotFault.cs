using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Inputs;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Corrupts one replica of an object on disk and has an administrator scrub. It affects only clean PGs and one replica
/// at a time, because an object without a good replica cannot be repaired. At the end, every PG is repaired.
/// </summary>
public sealed class BitRotFault(long meanGapUs) : RepeatedFault(meanGapUs), IFault
{
    public override void Heal(SimCluster simCluster) { }

    public void Repair(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Run(() => RequestScrub(osd, new ScrubCommand(Deep: true, Repair: true)));
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        SimOsd osd = random.Pick(simCluster.Osds);
        if (random.NextBool(0.5))
        {
            osd.Run(() => RequestScrub(osd, new ScrubCommand(random.NextBool(0.5), random.NextBool(0.5))));
        }

        var copies = osd
            .Disk.Store.Content.SelectMany(static c => c.Value.Objects.Keys.Select(id => (Pg: c.Key, Id: id)))
            .Where(static copy => !copy.Id.IsPending)
            .ToList();
        if (copies.Count == 0)
        {
            return;
        }

        (PgId pg, ObjectId id) = random.Pick(copies);
        IEnumerable<ModelCollection> ListCopies(SimOsd holder) =>
            holder.Disk.Store.Content.Where(c => c.Key.WithoutShard == pg.WithoutShard).Select(static c => c.Value);
        bool othersAreGood = simCluster
            .Osds.SelectMany(ListCopies)
            .All(static c => c.Objects.Values.All(static v => !v.Corrupt));
        // A write that no other replica has yet may be in flight, even in a pool that is being deleted, which does not
        // count toward the cluster being clean.
        Eversion version = osd.Disk.Store.Content[pg].Objects[id].Version;
        bool isElsewhere =
            simCluster
                .Osds.Where(o => o != osd)
                .SelectMany(ListCopies)
                .Count(c => c.Objects.GetValueOrDefault(id)?.Version == version)
            >= Math.Max(1, simCluster.Options.DataShards);
        if (
            simCluster.IsClean
            && simCluster.Osds.All(static o => o.IsRunning)
            && othersAreGood
            && isElsewhere
            && osd.Disk.Store.Corrupt(pg, id)
        )
        {
            simCluster.Coverage.Count("fault", "bit rot");
            simCluster.Trace($"{osd.Id}: corrupted the replica of {id}");
        }
    }

    private static void RequestScrub(SimOsd osd, ScrubCommand command)
    {
        foreach (PgHost host in osd.Process?.Pgs.Where(static p => p.Group.IsPrimary).ToList() ?? [])
        {
            osd.Process!.Post(host.Group.Id, command);
        }
    }
}

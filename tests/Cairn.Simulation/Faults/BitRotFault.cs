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

    public void Repair(SimCluster simCluster) => RepairAllPgs(simCluster);

    internal static void RepairAllPgs(SimCluster simCluster)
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
            osd.Run(() => RequestRandomScrub(osd, random));
        }

        List<StoredObject> candidates = ListObjects(osd);
        if (candidates.Count == 0)
        {
            return;
        }

        StoredObject victim = random.Pick(candidates);
        if (!CanBeRepaired(simCluster, osd, victim))
        {
            return;
        }

        bool isCorrupted = osd.Disk.Store.Corrupt(victim.Pg, victim.Id);
        if (isCorrupted)
        {
            simCluster.Coverage.Count("fault", "bit rot");
            simCluster.Trace($"{osd.Id}: corrupted the replica of {victim.Id}");
        }
    }

    private static List<StoredObject> ListObjects(SimOsd osd)
    {
        List<StoredObject> objects = [];
        foreach ((PgId pg, ModelCollection collection) in osd.Disk.Store.Content)
        {
            foreach (ObjectId id in collection.Objects.Keys)
            {
                if (!id.IsPending)
                {
                    objects.Add(new StoredObject(pg, id));
                }
            }
        }

        return objects;
    }

    /// <summary>Whether the cluster could repair an OSD's replica of an object if it were corrupted now.</summary>
    private static bool CanBeRepaired(SimCluster simCluster, SimOsd osd, StoredObject victim)
    {
        if (!simCluster.IsClean || !simCluster.Osds.All(static o => o.IsRunning))
        {
            return false;
        }

        IEnumerable<ModelCollection> allCopies = ListCopies(simCluster.Osds, victim.Pg);
        if (allCopies.Any(HasCorruptObject))
        {
            return false;
        }

        // A write that no other replica has yet may be in flight, even in a pool that is being deleted, which does not
        // count toward the cluster being clean.
        Eversion version = osd.Disk.Store.Content[victim.Pg].Objects[victim.Id].Version;
        IEnumerable<ModelCollection> otherCopies = ListCopies(simCluster.Osds.Where(o => o != osd), victim.Pg);
        int upToDateCopies = otherCopies.Count(copy => copy.Objects.GetValueOrDefault(victim.Id)?.Version == version);
        int neededCopies = Math.Max(1, simCluster.Options.DataShards);
        return upToDateCopies >= neededCopies;
    }

    /// <summary>Lists all replicas or shards of a PG that are stored on the given OSDs.</summary>
    private static IEnumerable<ModelCollection> ListCopies(IEnumerable<SimOsd> osds, PgId pg)
    {
        foreach (SimOsd osd in osds)
        {
            foreach ((PgId storedPg, ModelCollection collection) in osd.Disk.Store.Content)
            {
                if (storedPg.WithoutShard == pg.WithoutShard)
                {
                    yield return collection;
                }
            }
        }
    }

    private static bool HasCorruptObject(ModelCollection collection) =>
        collection.Objects.Values.Any(static o => o.Corrupt);

    internal static void RequestRandomScrub(SimOsd osd, SeededRandom random)
    {
        bool isDeep = random.NextBool(0.5);
        bool repairs = random.NextBool(0.5);
        RequestScrub(osd, new ScrubCommand(isDeep, repairs));
    }

    /// <summary>Sends a scrub command to every PG of which the OSD is the primary.</summary>
    private static void RequestScrub(SimOsd osd, ScrubCommand command)
    {
        if (osd.Process is null)
        {
            return;
        }

        List<PgHost> primaries = [.. osd.Process.Pgs.Where(static host => host.Group.IsPrimary)];
        foreach (PgHost host in primaries)
        {
            osd.Process.Post(host.Group.Id, command);
        }
    }

    private readonly record struct StoredObject(PgId Pg, ObjectId Id);
}

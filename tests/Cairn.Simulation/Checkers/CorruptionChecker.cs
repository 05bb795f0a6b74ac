using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>Checks that after a repair, no replica is corrupt and no PG is reported as inconsistent.</summary>
public sealed class CorruptionChecker : IChecker
{
    private const string Property = "corruption is repaired";

    public IEnumerable<Violation> Check(SimCluster simCluster) =>
        FindCorruptReplicas(simCluster).Concat(FindInconsistentPgs(simCluster));

    private static IEnumerable<Violation> FindCorruptReplicas(SimCluster simCluster)
    {
        OsdMap map = simCluster.Monitor.Map;
        foreach (SimOsd osd in simCluster.Osds)
        {
            foreach ((PgId pg, ModelCollection collection) in osd.Disk.Store.Content)
            {
                bool isActing =
                    map.Pools.ContainsKey(pg.Pool)
                    && simCluster.PlacementCache.GetActing(map, pg).Contains((osd.Id, pg));
                if (!isActing)
                {
                    continue;
                }

                foreach ((ObjectId id, _) in collection.Objects.Where(static stored => stored.Value.Corrupt))
                {
                    yield return new Violation(Property, $"{osd.Id} still has a corrupt replica of {id} in pg {pg}");
                }
            }
        }
    }

    private static IEnumerable<Violation> FindInconsistentPgs(SimCluster simCluster)
    {
        foreach (PgStats stats in simCluster.Stats.Values)
        {
            bool isInconsistent = stats.State.Contains("inconsistent", StringComparison.Ordinal);
            bool exists = simCluster.Monitor.Map.Pools.ContainsKey(stats.Pg.Pool);
            if (isInconsistent && exists && !HasBadBlocks(simCluster, stats.Pg))
            {
                yield return new Violation(Property, $"pg {stats.Pg} is {stats.State} after a repair");
            }
        }
    }

    /// <summary><see cref="StripeChecker"/> judges whether such blocks could have been repaired.</summary>
    private static bool HasBadBlocks(SimCluster simCluster, PgId pg)
    {
        IEnumerable<ModelCollection> copies = simCluster
            .Osds.SelectMany(static osd => osd.Disk.Store.Content)
            .Where(stored => stored.Key.WithoutShard == pg)
            .Select(static stored => stored.Value);
        return copies.Any(static copy => copy.Objects.Values.Any(static stored => stored.BadRanges.Count > 0));
    }
}

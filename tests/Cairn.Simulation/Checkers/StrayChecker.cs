using Cairn.Maps;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that some time after the cluster is clean, a PG is stored only on the OSDs it is mapped to.
/// </summary>
public sealed class StrayChecker : IChecker
{
    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        OsdMap map = simCluster.Monitor.Map;
        foreach (SimOsd osd in simCluster.Osds)
        {
            foreach (PgId pg in osd.Disk.Store.ListCollections())
            {
                bool pgExists = map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum;
                bool isActing = pgExists && simCluster.PlacementCache.GetActing(map, pg).Contains((osd.Id, pg));
                if (!isActing)
                {
                    yield return new Violation("strays are removed", $"{osd.Id} still has a replica of pg {pg}");
                }
            }
        }
    }
}

using Cairn.Maps;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>Checks that after a repair, no replica is corrupt and no PG is reported as inconsistent.</summary>
public sealed class CorruptionChecker : IChecker
{
    public IEnumerable<Violation> Check(SimCluster simCluster) =>
        FindCorruptReplicas(simCluster)
            .Concat(
                simCluster
                    .Stats.Values.Where(s =>
                        s.State.Contains("inconsistent", StringComparison.Ordinal)
                        && simCluster.Monitor.Map.Pools.ContainsKey(s.Pg.Pool)
                    )
                    .Select(static s => new Violation(
                        "corruption is repaired",
                        $"pg {s.Pg} is {s.State} after a repair"
                    ))
            );

    private static IEnumerable<Violation> FindCorruptReplicas(SimCluster simCluster)
    {
        OsdMap map = simCluster.Monitor.Map;
        return from osd in simCluster.Osds
            from collection in osd.Disk.Store.Content
            where
                map.Pools.ContainsKey(collection.Key.Pool)
                && simCluster.PlacementCache.GetActing(map, collection.Key).Contains((osd.Id, collection.Key))
            from copy in collection.Value.Objects
            where copy.Value.Corrupt
            select new Violation(
                "corruption is repaired",
                $"{osd.Id} still has a corrupt replica of {copy.Key} in pg {collection.Key}"
            );
    }
}

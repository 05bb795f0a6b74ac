using Cairn.Common;
using Cairn.Maps;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that once a PG is clean, its replicas are identical in every byte and hole, and no other OSD keeps one.
/// </summary>
public sealed class ReplicaChecker : IChecker
{
    private const string Property = "replicas are equal";

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        OsdMap map = simCluster.Monitor.Map;
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                bool isErasureCoded = pool.Type == PoolType.Erasure;
                IEnumerable<Violation> violations = isErasureCoded
                    ? CheckShards(simCluster, map, pg)
                    : CheckReplicas(simCluster, map, pg);
                foreach (Violation violation in violations)
                {
                    yield return violation;
                }
            }
        }
    }

    private static IEnumerable<Violation> CheckShards(SimCluster simCluster, OsdMap map, PgId pg)
    {
        List<ModelCollection> shards = [];
        foreach ((OsdId osd, PgId shard) in simCluster.PlacementCache.GetActing(map, pg))
        {
            shards.Add(FindStored(simCluster, osd, shard) ?? ModelCollection.Empty);
        }

        return ShardChecker.Check(map.Pools[pg.Pool], pg, [.. shards]);
    }

    private static IEnumerable<Violation> CheckReplicas(SimCluster simCluster, OsdMap map, PgId pg)
    {
        PgMapping mapping = simCluster.PlacementCache.Map(map, pg);
        ModelCollection? primaryCopy = FindStored(simCluster, mapping.ActingPrimary, pg);
        if (primaryCopy is null)
        {
            yield return new Violation(Property, $"pg {pg}: its primary {mapping.ActingPrimary} has no replica");
            yield break;
        }

        foreach (OsdId osd in mapping.Acting)
        {
            ModelCollection? copy = FindStored(simCluster, osd, pg);
            if (copy is null)
            {
                yield return new Violation(Property, $"pg {pg}: {osd} is in its acting set but has no replica");
                continue;
            }

            string? difference = FindDifference(primaryCopy, copy);
            if (difference is not null)
            {
                yield return new Violation(
                    Property,
                    $"pg {pg}: {mapping.ActingPrimary} and {osd} differ: {difference}"
                );
            }
        }
    }

    private static ModelCollection? FindStored(SimCluster simCluster, OsdId osd, PgId pg) =>
        simCluster.Osds[osd.Value].Disk.Store.Content.GetValueOrDefault(pg);

    /// <returns>A description of the first object that differs, or null if the replicas are identical.</returns>
    internal static string? FindDifference(ModelCollection a, ModelCollection b)
    {
        foreach (var id in a.Objects.Keys.Union(b.Objects.Keys))
        {
            ModelObject? left = a.Objects.GetValueOrDefault(id);
            ModelObject? right = b.Objects.GetValueOrDefault(id);
            if (left?.Version != right?.Version || left?.ComputeFingerprint() != right?.ComputeFingerprint())
            {
                return $"object {id}: {Describe(left)} and {Describe(right)}";
            }

            if (!left!.IsStored.SequenceEqual(right!.IsStored))
            {
                return $"object {id}: allocated ranges differ: {DescribeStored(left)} and {DescribeStored(right)}";
            }
        }

        return null;
    }

    private static string DescribeStored(ModelObject found) =>
        string.Concat(found.IsStored.Select(static s => s ? 'x' : '.'));

    private static string Describe(ModelObject? found)
    {
        if (found is null)
        {
            return "absent";
        }

        return $"{found.Version} {found.Data.Length} bytes {Crc32C.Compute(found.Data):x8}, "
            + $"{found.Xattrs.Count} xattrs, {found.Omap.Count} keys";
    }
}

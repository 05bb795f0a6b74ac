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
    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        OsdMap map = simCluster.Monitor.Map;
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                foreach (
                    Violation violation in pool.Type == PoolType.Erasure
                        ? CheckShards(simCluster, map, new PgId(pool.Id, seed))
                        : CheckPg(simCluster, map, new PgId(pool.Id, seed))
                )
                {
                    yield return violation;
                }
            }
        }
    }

    private static IEnumerable<Violation> CheckShards(SimCluster simCluster, OsdMap map, PgId pg) =>
        ShardChecker.Check(
            map.Pools[pg.Pool],
            pg,
            [
                .. simCluster
                    .PlacementCache.GetActing(map, pg)
                    .Select(copy =>
                        simCluster
                            .Osds[copy.Osd.Value]
                            .Disk.Store.Content.GetValueOrDefault(copy.Pg, ModelCollection.Empty)
                    ),
            ]
        );

    private static IEnumerable<Violation> CheckPg(SimCluster simCluster, OsdMap map, PgId pg)
    {
        PgMapping mapping = simCluster.PlacementCache.Map(map, pg);
        ModelCollection? first = simCluster.Osds[mapping.ActingPrimary.Value].Disk.Store.Content.GetValueOrDefault(pg);
        if (first is null)
        {
            yield return new Violation(
                "replicas are equal",
                $"pg {pg}: its primary {mapping.ActingPrimary} has no replica"
            );
            yield break;
        }

        foreach (OsdId osd in mapping.Acting)
        {
            if (simCluster.Osds[osd.Value].Disk.Store.Content.GetValueOrDefault(pg) is not { } copy)
            {
                yield return new Violation(
                    "replicas are equal",
                    $"pg {pg}: {osd} is in its acting set but has no replica"
                );
            }
            else if (FindDifference(first, copy) is { } difference)
            {
                yield return new Violation(
                    "replicas are equal",
                    $"pg {pg}: {mapping.ActingPrimary} and {osd} differ: {difference}"
                );
            }
        }
    }

    internal static string? FindDifference(ModelCollection a, ModelCollection b)
    {
        foreach (var id in a.Objects.Keys.Union(b.Objects.Keys))
        {
            ModelObject? left = a.Objects.GetValueOrDefault(id),
                right = b.Objects.GetValueOrDefault(id);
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

    private static string Describe(ModelObject? found) =>
        found is null
            ? "absent"
            : $"{found.Version} {found.Data.Length} bytes {Crc32C.Compute(found.Data):x8}, {found.Xattrs.Count} xattrs, "
                + $"{found.Omap.Count} keys";
}

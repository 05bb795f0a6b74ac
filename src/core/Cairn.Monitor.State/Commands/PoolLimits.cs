using Cairn.Crush;
using Cairn.Crush.Mapping;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Validates a pool's size and PG count against the limits of the cluster.</summary>
internal static class PoolLimits
{
    public const uint MaxPgNum = 65_536;
    public const int MaxSize = 16;

    /// <summary>Returns the min_size of a replicated pool for which none was specified.</summary>
    public static int GetDefaultMinSize(int size) => size - (size / 2);

    /// <summary>Returns an error if the size or min_size is out of range; otherwise null.</summary>
    /// <param name="dataShards">The k of an erasure-coded pool, or 0 for a replicated pool.</param>
    public static string? ValidateSize(int size, int minSize, int dataShards = 0)
    {
        if (dataShards > 0)
        {
            bool isInRange = minSize >= dataShards && minSize <= size;
            return isInRange ? null : $"min_size must be between {dataShards} (k) and {size} (k+m), not {minSize}";
        }

        if (size is < 1 or > MaxSize)
        {
            return $"pool size must be between 1 and {MaxSize}, not {size}";
        }

        if (minSize < 1 || minSize > size)
        {
            return $"min_size must be between 1 and the pool size ({size}), not {minSize}";
        }

        return null;
    }

    /// <summary>Returns an error if pg_num or pgp_num is out of range; otherwise null.</summary>
    public static string? ValidatePgCounts(uint pgNum, uint pgpNum)
    {
        if (pgNum is < 1 or > MaxPgNum)
        {
            return $"pg_num must be between 1 and {MaxPgNum}, not {pgNum}";
        }

        if (pgpNum < 1 || pgpNum > pgNum)
        {
            return $"pgp_num must be between 1 and pg_num ({pgNum}), not {pgpNum}";
        }

        return null;
    }

    /// <summary>Refuses a new pool that the existing OSDs of <paramref name="map"/> cannot accommodate.</summary>
    public static ChangeResult? CheckNewPool(Draft draft, OsdMap map, Pool pool, CrushRule rule)
    {
        int placeable = CountPlaceableReplicas(map, rule, pool.Size, ChooseArgs.DefaultSet, out _);
        if (placeable >= pool.Size)
        {
            return CheckPgsPerOsd(draft, pool);
        }

        string shortage =
            pool.Type == PoolType.Erasure
                ? ErasurePools.DescribeShortage(pool.Name, pool.DataShards, pool.Size, rule, placeable)
                : DescribeShortage(pool, rule, placeable);
        return ChangeResult.Refused(ErrorCode.PlacementImpossible, shortage);
    }

    /// <summary>Refuses the new settings of a pool if the existing OSDs cannot accommodate them.</summary>
    public static ChangeResult? CheckChangedPool(Draft draft, Pool changed)
    {
        CrushRule rule = draft.Map.Crush.Rules[changed.CrushRule];
        int placeable = CountPlaceableReplicas(draft.Map, rule, changed.Size, ChooseArgs.DefaultSet, out _);
        if (placeable >= changed.Size)
        {
            return CheckPgsPerOsd(draft, changed);
        }

        return ChangeResult.Refused(ErrorCode.PlacementImpossible, DescribeShortage(changed, rule, placeable));
    }

    /// <summary>
    /// Returns the number of replicas, up to <paramref name="wanted"/>, that the rule could place if every existing OSD
    /// were up and in. Failures are temporary, so only the hierarchy matters.
    /// </summary>
    /// <param name="weightSet">The ID of the pool, whose weight set is used if it has one.</param>
    /// <param name="spent">The number of items that CRUSH examined.</param>
    public static int CountPlaceableReplicas(OsdMap map, CrushRule rule, int wanted, long weightSet, out long spent)
    {
        // CRUSH may fail for a single input when placement is difficult, but this many inputs do not all fail by
        // chance.
        const int Inputs = 64;

        uint[] weights = GetWeightsWithAllOsdsIn(map);

        // The result is that of the best input. The search ends when one has placed all replicas, or the work limit has
        // been reached.
        int mostPlaced = 0;
        spent = 0;
        int[] results = new int[wanted];
        for (uint input = 0; input < Inputs; input++)
        {
            if (mostPlaced >= wanted || spent >= CrushMapper.MaxWork)
            {
                break;
            }

            int resultCount = map.Crush.Mapper.Map(
                rule.Id,
                input,
                results,
                weights,
                weightSet,
                tries: default,
                out int work
            );
            spent += work;

            // A position for which CRUSH found no OSD holds NoItem.
            int unfilled = results.AsSpan(0, resultCount).Count(CrushMap.NoItem);
            int placed = resultCount - unfilled;
            mostPlaced = Math.Max(mostPlaced, placed);
        }

        return mostPlaced;
    }

    /// <summary>Returns, indexed by OSD ID, the full weight for each OSD that exists and is not destroyed.</summary>
    private static uint[] GetWeightsWithAllOsdsIn(OsdMap map)
    {
        uint[] weights = new uint[map.Osds.Length];
        for (int i = 0; i < weights.Length; i++)
        {
            weights[i] = map.Osds[i] is { Destroyed: false } ? OsdState.FullWeight : 0;
        }

        return weights;
    }

    /// <summary>Refuses a pool whose PG replicas, together with those of the other pools, exceed the limit.</summary>
    private static ChangeResult? CheckPgsPerOsd(Draft draft, Pool pool)
    {
        IEnumerable<Pool> otherPools = draft.Map.Pools.Values.Where(other => other.Id != pool.Id);
        long replicas = otherPools.Sum(CountPgReplicas) + CountPgReplicas(pool);
        long osds = draft.Map.Osds.Count(osd => osd is { Destroyed: false });
        uint limit = draft.Limits.PgsPerOsdMax;
        if (limit == 0 || replicas <= limit * osds)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.PlacementImpossible,
            $"pool '{pool.Name}' would result in {replicas} PG replicas on {osds} OSD(s), "
                + $"which exceeds mon_max_pg_per_osd ({limit})"
        );
    }

    private static long CountPgReplicas(Pool pool) => (long)pool.PgNum * pool.Size;

    private static string DescribeShortage(Pool pool, CrushRule rule, int placeable) =>
        $"pool '{pool.Name}' needs {pool.Size} replica(s), "
        + $"but CRUSH rule '{rule.Name}' can place only {placeable} on the existing OSDs";
}

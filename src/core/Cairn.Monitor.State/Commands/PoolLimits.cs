using Cairn.Crush;
using Cairn.Crush.Mapping;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Validates a pool's size and PG count against the limits of the cluster.</summary>
internal static class PoolLimits
{
    public const uint MaxPgNum = 65_536;

    private const int MaxSize = 16;

    /// <param name="dataShards">0 for a replicated pool.</param>
    public static string? ValidateSize(int size, int minSize, int dataShards = 0) =>
        dataShards > 0
            ? (
                minSize < dataShards || minSize > size
                    ? $"min_size must be between {dataShards} (k) and {size} (k+m), not {minSize}"
                    : null
            )
        : size is < 1 or > MaxSize ? $"pool size must be between 1 and {MaxSize}, not {size}"
        : minSize < 1 || minSize > size ? $"min_size must be between 1 and the pool size ({size}), not {minSize}"
        : null;

    public static string? ValidatePgCounts(uint pgNum, uint pgpNum) =>
        pgNum is < 1 or > MaxPgNum ? $"pg_num must be between 1 and {MaxPgNum}, not {pgNum}"
        : pgpNum < 1 || pgpNum > pgNum ? $"pgp_num must be between 1 and pg_num ({pgNum}), not {pgpNum}"
        : null;

    /// <summary>Returns the reason why the existing OSDs cannot accommodate the pool, or null if they can.</summary>
    public static string? ValidatePlacement(
        Draft draft,
        string name,
        int size,
        uint pgNum,
        CrushRule rule,
        long replaced = -1,
        OsdMap? map = null,
        int dataShards = 0
    )
    {
        map ??= draft.Map;
        int placeable = CountPlaceableReplicas(map, rule, size, ChooseArgs.DefaultSet, out _);
        if (placeable < size)
        {
            return dataShards > 0
                ? ErasurePools.DescribeShortage(name, dataShards, size, rule, placeable)
                : $"pool '{name}' needs {size} replica(s), but CRUSH rule '{rule.Name}' can place only {placeable} on the existing OSDs";
        }

        long osds = map.Osds.Count(o => o is { Destroyed: false });
        long copies =
            map.Pools.Values.Where(p => p.Id != replaced).Sum(p => (long)p.PgNum * p.Size) + ((long)pgNum * size);
        uint limit = draft.Limits.PgsPerOsdMax;
        return limit > 0 && copies > limit * osds
            ? $"pool '{name}' would result in {copies} PG replicas on {osds} OSD(s), which exceeds mon_max_pg_per_osd ({limit})"
            : null;
    }

    /// <summary>
    /// Returns the number of replicas that the rule can place if every existing OSD were up and in. Failures are
    /// temporary, so only the hierarchy matters.
    /// </summary>
    /// <param name="weightSet">The ID of the pool, whose weight set is used if it has one.</param>
    /// <param name="spent">The number of items that CRUSH examined.</param>
    public static int CountPlaceableReplicas(OsdMap map, CrushRule rule, int wanted, long weightSet, out long spent)
    {
        // CRUSH may fail for a single input when placement is difficult, but this many inputs do not all fail by
        // chance.
        const int Inputs = 64;
        uint[] weights = new uint[map.Osds.Length];
        for (int i = 0; i < weights.Length; i++)
        {
            weights[i] = map.Osds[i] is { Destroyed: false } ? OsdState.FullWeight : 0;
        }

        int best = 0;
        spent = 0;
        int[] found = new int[wanted];
        for (uint x = 0; x < Inputs && best < wanted && spent < CrushMapper.MaxWork; x++)
        {
            int count = map.Crush.Mapper.Map(rule.Id, x, found, weights, weightSet, tries: default, out int work);
            spent += work;
            best = Math.Max(best, found.AsSpan(0, count).ToArray().Count(o => o != CrushMap.NoItem));
        }

        return best;
    }
}

using System.Collections.Immutable;
using System.Globalization;
using System.Numerics;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Autoscaling;

/// <summary>
/// Gradually increases the PG counts of pools as they grow. One pool is scaled at a time, each step moves a small
/// fraction of its data, and the next step waits until the entire cluster is clean again.
/// <see cref="PgTargetCalculator"/> computes the target, and <see cref="PgpNumPolicy"/> starts the migration of the new
/// PGs.
/// </summary>
public static class PgAutoscaler
{
    /// <summary>Creates a plan for every pool, including those that need no change. At most one plan is due.</summary>
    /// <param name="pgs">Returns a view of every PG in the map.</param>
    /// <param name="fullest">
    /// The OSD with the highest utilization. See <see cref="ClusterStats.GetFullestOsd"/>.
    /// </param>
    public static ImmutableArray<PoolScalingPlan> CreatePlans(
        OsdMap map,
        IReadOnlyList<PgView> pgs,
        (OsdId Osd, double Used) fullest,
        AutoscaleOptions options
    )
    {
        PgTargetCalculator budget = new(map, pgs, options);
        PoolScalingPlan[] plans = [.. map.Pools.Values.Select(pool => CreatePlan(pool, budget, options))];
        PoolScalingPlan? first = plans
            .Where(static p => p.IsDue)
            .OrderBy(static p => BitOperations.IsPow2(p.Pool.PgNum)) // Finish a doubling that is in progress first.
            .ThenByDescending(static p => (double)p.TargetPgNum / p.Pool.PgNum)
            .FirstOrDefault();
        if (first is null)
        {
            return [.. plans];
        }

        string? waitReason = GetWaitReason(map, pgs, fullest);
        string queuedReason = $"waiting for pool '{first.Pool.Name}' to be scaled first";
        return
        [
            .. plans.Select(p =>
                p.IsDue ? p with { WaitReason = waitReason ?? (ReferenceEquals(p, first) ? null : queuedReason) } : p
            ),
        ];
    }

    /// <summary>Creates the command for the next step of a plan.</summary>
    public static PoolSet CreateStepCommand(PoolScalingPlan poolPlan) =>
        new()
        {
            Pool = poolPlan.Pool.Name,
            ExpectedId = poolPlan.Pool.Id,
            Variable = "pg_num",
            Value = poolPlan.NextPgNum.ToString(CultureInfo.InvariantCulture),
            AutoscalerReason = $"target is {poolPlan.TargetPgNum}; {poolPlan.Reason}",
        };

    private static PoolScalingPlan CreatePlan(Pool pool, PgTargetCalculator budget, AutoscaleOptions options)
    {
        (uint target, string reason) = budget.GetTargetPgNum(pool);

        // Until the next power of two is reached, each new PG takes as much data as a PG will have then.
        uint doubled = BitOperations.RoundUpToPowerOf2(pool.PgNum + 1);
        uint step = Math.Max(1, (uint)(options.MaxMisplacedRatio * doubled));
        return new PoolScalingPlan(
            pool,
            budget.GetStoredBytes(pool),
            target,
            Math.Min(Math.Min(target, doubled), pool.PgNum + step),
            reason
        )
        {
            WaitReason =
                target == pool.PgNum ? null
                : !PoolOptions.IsAutoscaled(pool)
                    ? $"autoscaling is off; enable it with 'cairn pool set {pool.Name} pg_autoscale_mode on'"
                : pool.Flags.HasFlag(PoolFlags.NoPgChange) ? "the nopgchange flag is set"
                : null,
        };
    }

    private static string? GetWaitReason(OsdMap map, IReadOnlyList<PgView> pgs, (OsdId Osd, double Used) fullest)
    {
        // Whatever stops the balancer from moving data stops the autoscaler too, except the balancer being switched
        // off.
        return BalancerPolicy.GetIdleReason(map, pgs, new BalancerOptions())
            ?? (
                pgs.FirstOrDefault(IsUncleanOrRemapped) is { } pg ? $"pg {pg.Pg} is {pg.State}"
                : map.Pools.Values.FirstOrDefault(IsSplitting) is { } pool
                    ? $"the new PGs of pool '{pool.Name}' have not been migrated yet"
                : fullest.Used >= map.NearfullRatio
                    ? $"{fullest.Osd} is nearly full, and PG migration needs additional temporary space"
                : null
            );
    }

    private static bool IsUncleanOrRemapped(PgView pg) =>
        !pg.States.HasFlag(PgStates.Clean) || !pg.Mapping.Up.SequenceEqual(pg.Mapping.Acting);

    private static bool IsSplitting(Pool pool) => pool.PgpNum < pool.PgNum && !pool.Flags.HasFlag(PoolFlags.NoPgChange);
}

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
    /// <summary>Creates a plan for every pool, including those that need no change. At most one may run now.</summary>
    /// <param name="pgs">A view of every PG in the map.</param>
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
        PgTargetCalculator calculator = new(map, pgs, options);
        PoolScalingPlan[] plans = [.. map.Pools.Values.Select(pool => CreatePlan(pool, calculator, options))];
        PoolScalingPlan? chosenPlan = ChooseFirstPlan(plans);
        if (chosenPlan is null)
        {
            return [.. plans];
        }

        // Only one pool is scaled at a time, and none while the cluster is not ready.
        string? clusterWaitReason = GetClusterWaitReason(map, pgs, fullest);
        for (int i = 0; i < plans.Length; i++)
        {
            plans[i] = PostponeIfBlocked(plans[i], chosenPlan, clusterWaitReason);
        }

        return [.. plans];
    }

    /// <summary>Creates the command for the next step of a plan. It has no ID yet.</summary>
    /// <param name="map">The map from which the plan was made.</param>
    public static Command CreateStepCommand(OsdMap map, PoolScalingPlan poolPlan)
    {
        PoolSet step = new()
        {
            Pool = poolPlan.Pool.Name,
            Variable = "pg_num",
            Value = poolPlan.NextPgNum.ToString(CultureInfo.InvariantCulture),
            AutoscalerReason = $"target is {poolPlan.TargetPgNum}; {poolPlan.Reason}",
        };
        Command command = new() { PoolSet = step };
        command.Expect(ResourceKind.Pool, step.Pool, map);
        return command;
    }

    /// <summary>
    /// Gives a plan that is ready to run a reason to wait, unless it is the chosen one and the cluster is ready too.
    /// </summary>
    /// <param name="clusterWaitReason">Why no pool can be scaled now, or null if one can.</param>
    private static PoolScalingPlan PostponeIfBlocked(
        PoolScalingPlan plan,
        PoolScalingPlan chosenPlan,
        string? clusterWaitReason
    )
    {
        if (!plan.IsDue)
        {
            return plan;
        }

        if (clusterWaitReason is not null)
        {
            return plan with { WaitReason = clusterWaitReason };
        }

        if (!ReferenceEquals(plan, chosenPlan))
        {
            return plan with { WaitReason = $"waiting for pool '{chosenPlan.Pool.Name}' to be scaled first" };
        }

        return plan;
    }

    private static PoolScalingPlan CreatePlan(Pool pool, PgTargetCalculator calculator, AutoscaleOptions options)
    {
        (uint target, string reason) = calculator.GetTargetPgNum(pool);

        // Until the next power of two is reached, each new PG takes as much data as a PG will have then.
        uint nextPowerOf2 = BitOperations.RoundUpToPowerOf2(pool.PgNum + 1);
        uint maxNewPgs = Math.Max(1, (uint)(options.MaxMisplacedRatio * nextPowerOf2));
        uint maxNextPgNum = Math.Min(nextPowerOf2, pool.PgNum + maxNewPgs);
        uint nextPgNum = Math.Min(target, maxNextPgNum);

        return new PoolScalingPlan(pool, calculator.GetStoredBytes(pool), target, nextPgNum, reason)
        {
            WaitReason = GetPoolWaitReason(pool, target),
        };
    }

    /// <summary>
    /// Chooses the pool to scale first, or returns null if none is due. A doubling that is in progress is finished
    /// first. After that, the pool that is furthest below its target has priority.
    /// </summary>
    private static PoolScalingPlan? ChooseFirstPlan(PoolScalingPlan[] plans) =>
        plans
            .Where(static plan => plan.IsDue)
            .OrderBy(static plan => BitOperations.IsPow2(plan.Pool.PgNum))
            .ThenByDescending(static plan => (double)plan.TargetPgNum / plan.Pool.PgNum)
            .FirstOrDefault();

    /// <summary>Returns the setting that keeps a pool from reaching its target, or null if there is none.</summary>
    private static string? GetPoolWaitReason(Pool pool, uint target)
    {
        if (target == pool.PgNum)
        {
            return null;
        }

        if (!PoolOptions.IsAutoscaled(pool))
        {
            return $"autoscaling is off; enable it with 'cairn pool set {pool.Name} pg_autoscale_mode on'";
        }

        if (pool.Flags.HasFlag(PoolFlags.NoPgChange))
        {
            return "the nopgchange flag is set";
        }

        return null;
    }

    /// <summary>Returns the reason why no pool can be scaled now, or null if one can.</summary>
    private static string? GetClusterWaitReason(OsdMap map, IReadOnlyList<PgView> pgs, (OsdId Osd, double Used) fullest)
    {
        // Whatever stops the balancer from moving data stops the autoscaler too. The balancer's off switch must not, so
        // the check uses default options, in which it is on.
        BalancerOptions enabledBalancer = new();
        string? balancerIdleReason = BalancerPolicy.GetIdleReason(map, pgs, enabledBalancer);
        if (balancerIdleReason is not null)
        {
            return balancerIdleReason;
        }

        PgView? unsettledPg = pgs.FirstOrDefault(IsUncleanOrRemapped);
        if (unsettledPg is not null)
        {
            return $"pg {unsettledPg.Pg} is {unsettledPg.State}";
        }

        // A pool is splitting while its new PGs are still placed with the PGs that they came from, unless its
        // nopgchange flag keeps them there.
        Pool? splittingPool = map.Pools.Values.FirstOrDefault(PgpNumPolicy.IsSplitting);
        if (splittingPool is not null)
        {
            return $"the new PGs of pool '{splittingPool.Name}' have not been migrated yet";
        }

        if (fullest.Used >= map.NearfullRatio)
        {
            return $"{fullest.Osd} is nearly full, and PG migration needs additional temporary space";
        }

        return null;
    }

    private static bool IsUncleanOrRemapped(PgView pg) =>
        !pg.States.HasFlag(PgStates.Clean) || !pg.Mapping.Up.SequenceEqual(pg.Mapping.Acting);
}

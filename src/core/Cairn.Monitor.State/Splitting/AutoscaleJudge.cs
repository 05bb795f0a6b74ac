using System.Collections.Immutable;
using System.Globalization;
using System.Numerics;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Splitting;

/// <summary>
/// Gives pools more PGs as they grow, and surprises nobody. One pool grows at a time. A step moves a small share of its data, and the next
/// one waits until the whole cluster is clean again. <see cref="PgBudget"/> knows the goal, and <see cref="PgpNumJudge"/> has the new PGs
/// moved.
/// </summary>
public static class AutoscaleJudge
{
    /// <summary>Makes a plan for every pool, including those that are left alone. At most one plan is due.</summary>
    /// <param name="pgs">Every PG of the map.</param>
    /// <param name="fullest">The OSD with the largest fraction in use: see <see cref="ClusterStats.Fullest"/>.</param>
    public static ImmutableArray<PoolPlan> Judge(
        OsdMap map, IReadOnlyList<PgView> pgs, (OsdId Osd, double Used) fullest, AutoscaleOptions options)
    {
        PgBudget budget = new(map, pgs, options);
        PoolPlan[] plans = [.. map.Pools.Values.Select(pool => Plan(pool, budget, options))];
        PoolPlan? first = plans.Where(static p => p.IsDue)
            .OrderBy(static p => BitOperations.IsPow2(p.Pool.PgNum)) // A doubling that has begun is finished first.
            .ThenByDescending(static p => (double)p.Goal / p.Pool.PgNum)
            .FirstOrDefault();
        if (first is null)
        {
            return [.. plans];
        }

        string? objection = Objection(map, pgs, fullest);
        string turn = $"pool '{first.Pool.Name}' grows first";
        return [.. plans.Select(p => p.IsDue ? p with { WaitsFor = objection ?? (ReferenceEquals(p, first) ? null : turn) } : p)];
    }

    /// <summary>The command that takes the next step of a plan.</summary>
    public static PoolSet StepOf(PoolPlan plan) => new()
    {
        Pool = plan.Pool.Name,
        Variable = "pg_num",
        Value = plan.Next.ToString(CultureInfo.InvariantCulture),
        AutoscalerReason = $"the goal is {plan.Goal}; {plan.Reason}",
    };

    private static PoolPlan Plan(Pool pool, PgBudget budget, AutoscaleOptions options)
    {
        (uint goal, string reason) = budget.GoalOf(pool);

        // Until the next power of two is reached, each new PG takes as much data as a PG will have then.
        uint doubled = BitOperations.RoundUpToPowerOf2(pool.PgNum + 1);
        uint step = Math.Max(1, (uint)(options.MisplacedRatioMax * doubled));
        return new PoolPlan(pool, budget.BytesOf(pool), goal, Math.Min(Math.Min(goal, doubled), pool.PgNum + step), reason)
        {
            WaitsFor = goal == pool.PgNum ? null
                : !PoolOptions.IsAutoscaled(pool) ? $"its number is set by hand: 'cairn pool set {pool.Name} pg_autoscale_mode on'"
                : pool.Flags.HasFlag(PoolFlags.NoPgChange) ? "it has the flag nopgchange"
                : null,
        };
    }

    private static string? Objection(OsdMap map, IReadOnlyList<PgView> pgs, (OsdId Osd, double Used) fullest)
    {
        // Whatever stops the balancer from moving data stops the autoscaler too, except the balancer being switched off.
        return BalancerJudge.Objection(map, pgs, new BalancerOptions())
            ?? (pgs.FirstOrDefault(IsUnsettled) is { } pg ? $"pg {pg.Pg} is {pg.State}"
                : map.Pools.Values.FirstOrDefault(IsSplitting) is { } pool ? $"the new PGs of pool '{pool.Name}' have yet to move"
                : fullest.Used >= map.NearfullRatio ? $"{fullest.Osd} is nearly full, and data that moves takes room twice"
                : null);
    }

    private static bool IsUnsettled(PgView pg) => !pg.States.HasFlag(PgStates.Clean) || !pg.Mapping.Up.SequenceEqual(pg.Mapping.Acting);

    private static bool IsSplitting(Pool pool) => pool.PgpNum < pool.PgNum && !pool.Flags.HasFlag(PoolFlags.NoPgChange);
}

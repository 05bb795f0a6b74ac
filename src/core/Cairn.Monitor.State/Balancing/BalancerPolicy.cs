using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Balancing;

/// <summary>
/// Decides whether the balancer can move data, and which. It does not run while the cluster is recovering.
/// </summary>
public static class BalancerPolicy
{
    private const OsdMapFlags BlockingFlags =
        OsdMapFlags.NoRebalance | OsdMapFlags.NoBackfill | OsdMapFlags.NoRecover | OsdMapFlags.Pause | OsdMapFlags.Full;

    private const PgStates UnhealthyStates =
        PgStates.Peering
        | PgStates.Down
        | PgStates.Incomplete
        | PgStates.Degraded
        | PgStates.Undersized
        | PgStates.Stale
        | PgStates.Inconsistent
        | PgStates.RecoveryUnfound
        | PgStates.BackfillTooFull
        | PgStates.RecoveryTooFull
        | PgStates.Unknown;

    /// <summary>Plans the next moves. The plan is empty if none are needed or allowed.</summary>
    /// <param name="map">The newest map.</param>
    /// <param name="seen">Every PG of the map and the report of every OSD, as the leader sees them.</param>
    public static BalancerPlan CreatePlan(OsdMap map, ClusterObservation seen, BalancerOptions options)
    {
        if (GetIdleReason(map, seen.Pgs, options) is not null)
        {
            return BalancerPlan.Empty;
        }

        int maxMoves = GetMaxMoves(map, seen.Pgs, options.MaxMisplacedRatio);
        if (maxMoves == 0)
        {
            return BalancerPlan.Empty;
        }

        return CreatePlanThatFits(map, seen, maxMoves, options.MaxDeviation);
    }

    /// <summary>
    /// Plans moves that fill no OSD. The balancer counts PGs and not bytes, so it plans again without the OSDs that its
    /// plan would fill. Every round excludes another OSD, or is the last.
    /// </summary>
    private static BalancerPlan CreatePlanThatFits(
        OsdMap map,
        ClusterObservation seen,
        int maxMoves,
        double maxDeviation
    )
    {
        HashSet<OsdId> excluded = [];
        while (true)
        {
            BalancerPlan plan = UpmapBalancer.ComputePlan(map, map.Pools.Keys, maxMoves, maxDeviation, excluded);
            if (plan.IsEmpty)
            {
                return plan;
            }

            // This plan moves nothing to an excluded OSD. If one is still overfull, earlier moves are the cause.
            OsdId[] overfull = [.. CapacityChecker.FindOverfullReceivers(plan.ApplyTo(map), seen).Except(excluded)];
            if (overfull.Length == 0)
            {
                return plan;
            }

            excluded.UnionWith(overfull);
        }
    }

    /// <summary>Returns the reason why no data can be moved now, or null.</summary>
    public static string? GetIdleReason(OsdMap map, IReadOnlyCollection<PgView> pgs, BalancerOptions options)
    {
        if (!options.Enabled)
        {
            return "the balancer is off";
        }

        OsdMapFlags blockingFlags = map.Flags & BlockingFlags;
        if (blockingFlags != OsdMapFlags.None)
        {
            return $"{OsdMapFlagNames.Format(blockingFlags)} flag(s) set";
        }

        for (int i = 0; i < map.Osds.Length; i++)
        {
            if (map.Osds[i] is { In: true, Up: false })
            {
                return $"osd.{i} is down but still in, so its PGs may still be remapped";
            }
        }

        foreach (PgView view in pgs)
        {
            bool isHealthy = view.States.HasFlag(PgStates.Active) && (view.States & UnhealthyStates) == PgStates.None;
            if (!isHealthy)
            {
                return $"pg {view.Pg} is {view.State}";
            }
        }

        double ratio = GetMisplacedRatio(pgs);
        if (ratio >= options.MaxMisplacedRatio)
        {
            return FormattableString.Invariant(
                $"{ratio:P1} of the data is misplaced, and target_max_misplaced_ratio is {options.MaxMisplacedRatio:P1}"
            );
        }

        return null;
    }

    /// <summary>
    /// Returns the number of replicas that can start moving in addition to those already moving. It is at least one;
    /// otherwise a small cluster would never be balanced.
    /// </summary>
    public static int GetMaxMoves(OsdMap map, IReadOnlyCollection<PgView> pgs, double maxMisplacedRatio)
    {
        long replicas = map.Pools.Values.Sum(pool => (long)pool.PgNum * pool.Size);
        double remainingRatio = maxMisplacedRatio - GetMisplacedRatio(pgs);
        return (int)Math.Clamp(remainingRatio * replicas, 1, int.MaxValue);
    }

    private static double GetMisplacedRatio(IEnumerable<PgView> pgs)
    {
        PgSummary summary = PgSummary.Compute(pgs);
        return summary.Copies == 0 ? 0 : (double)summary.Misplaced / summary.Copies;
    }
}

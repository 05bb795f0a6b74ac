using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Balancing;

/// <summary>
/// Evens out the number of PGs per OSD with upmap entries. CRUSH placement is pseudorandom, which leaves some OSDs a
/// third above their share.
/// </summary>
/// <remarks>
/// The balancer is a pure function. Each move takes a replica from the OSD that is furthest above its share to an OSD
/// whose deviation is more than 1 PG lower, if the failure domains allow it. The sum of squared deviations therefore
/// falls with each move, and the search terminates. Undoing an entry from an earlier run is preferred when it works
/// equally well, because that does not grow the map. Source: Ceph documentation, "Using pg-upmap".
/// </remarks>
public static class UpmapBalancer
{
    /// <summary>
    /// Returns the OSDs that store a pool's data, with the weights that determine their shares. The result is empty if
    /// the pool's rule is missing.
    /// </summary>
    public static IReadOnlyDictionary<int, double> GetWeights(OsdMap map, Pool pool)
    {
        if (!map.Crush.Rules.TryGetValue(pool.CrushRule, out CrushRule? rule))
        {
            return new SortedDictionary<int, double>();
        }

        return new RuleTopology(map.Crush, rule, map).GetWeights();
    }

    /// <summary>Computes the upmap entries that bring the OSDs closer to their fair shares of the pools.</summary>
    /// <param name="map">
    /// The map. PGs are counted where CRUSH and upmaps put them, so an OSD that is down keeps its share.
    /// </param>
    /// <param name="pools">The pools to balance. Each is balanced independently.</param>
    /// <param name="maxMoves">The maximum number of replicas to move. This throttles the balancer.</param>
    /// <param name="maxDeviation">The maximum deviation of an OSD from its fair share of a pool, in PGs.</param>
    /// <param name="excludedTargets">The OSDs to which no replica may be moved, or null if there are none.</param>
    public static BalancerPlan ComputePlan(
        OsdMap map,
        IEnumerable<long> pools,
        int maxMoves,
        double maxDeviation = 1,
        IReadOnlySet<OsdId>? excludedTargets = null
    )
    {
        excludedTargets ??= ImmutableHashSet<OsdId>.Empty;
        var items = ImmutableSortedDictionary.CreateBuilder<PgId, ImmutableArray<(OsdId From, OsdId To)>>();
        int moves = 0;
        double deviationBefore = 0;
        double deviationAfter = 0;
        foreach (long poolId in pools.Order())
        {
            Pool pool = map.Pools[poolId];
            if (!map.Crush.Rules.TryGetValue(pool.CrushRule, out CrushRule? rule))
            {
                continue;
            }

            var balancer = new PoolBalancer(map, pool, new RuleTopology(map.Crush, rule, map), excludedTargets);
            deviationBefore = Math.Max(deviationBefore, balancer.MaxDeviation);

            // All pools share one budget of moves. Once it is spent, the remaining pools are only measured and cleaned
            // up.
            moves += Balance(balancer, maxMoves - moves, maxDeviation);

            deviationAfter = Math.Max(deviationAfter, balancer.MaxDeviation);
            items.AddRange(balancer.GetChanges());
        }

        return new BalancerPlan(items.ToImmutable(), moves, deviationBefore, deviationAfter);
    }

    /// <summary>Moves replicas until no move helps or the limit is reached, and returns the number of moves.</summary>
    private static int Balance(PoolBalancer balancer, int maxMoves, double maxDeviation)
    {
        int moves = 0;
        while (moves < maxMoves)
        {
            bool hasMoved = balancer.TryReduceDeviation(maxDeviation);
            if (!hasMoved)
            {
                break;
            }

            moves++;
        }

        return moves;
    }
}

using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports the pools with PGs that have all of their replicas, and would still fall below min_size with the loss of one
/// failure domain. Other checks report the PGs that lack replicas, and the pools that have only one.
/// </summary>
internal static class FaultToleranceHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        OsdMap map = input.Map;
        Dictionary<int, FaultTolerance> toleranceByRule = [];
        SortedDictionary<long, Exposure> exposureByPool = [];
        foreach (PgView view in input.Pgs)
        {
            Pool pool = map.Pools[view.Pg.Pool];
            bool hasRule = map.Crush.Rules.ContainsKey(pool.CrushRule);
            if (!hasRule || pool.Size == 1 || !FaultTolerance.IsComplete(view.Mapping.Acting, pool))
            {
                continue;
            }

            if (!toleranceByRule.TryGetValue(pool.CrushRule, out FaultTolerance? tolerance))
            {
                tolerance = new FaultTolerance(map.Crush, map.Crush.Rules[pool.CrushRule]);
                toleranceByRule.Add(pool.CrushRule, tolerance);
            }

            int survivors = tolerance.CountSurvivors(view.Mapping.Acting);
            if (survivors < pool.MinSize)
            {
                Exposure before = exposureByPool.GetValueOrDefault(pool.Id, new Exposure(Pgs: 0, survivors));
                exposureByPool[pool.Id] = new Exposure(before.Pgs + 1, Math.Min(before.Survivors, survivors));
            }
        }

        List<Finding> findings = [];
        foreach ((long poolId, Exposure exposure) in exposureByPool)
        {
            Pool pool = map.Pools[poolId];
            string detail = Describe(pool, toleranceByRule[pool.CrushRule].DomainType, exposure);
            findings.Add(new Finding(HealthSubjectKind.Pool, pool.Name, detail));
        }

        checks.AddIfAny("POOL_NOT_FAULT_TOLERANT", HealthSeverity.HealthWarn, findings, count =>
            $"{count} pool(s) would not survive the loss of one failure domain"
        );
    }

    private static string Describe(Pool pool, string domainType, Exposure exposure)
    {
        string copies = pool.Type == PoolType.Erasure ? "shard(s)" : "replica(s)";
        string effect = exposure.Survivors < Math.Max(1, pool.DataShards) ? "lose data" : "stop I/O";
        return $"the loss of one {domainType} can {effect} in {exposure.Pgs} PG(s) of pool '{pool.Name}': "
            + $"it leaves as few as {exposure.Survivors} {copies}, and min_size is {pool.MinSize}";
    }

    /// <summary>The number of affected PGs in a pool, and the fewest replicas that one of them would keep.</summary>
    private readonly record struct Exposure(int Pgs, int Survivors);
}

using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

internal static class PoolHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        checks.AddIfAny(
            "POOL_NO_REDUNDANCY",
            HealthSeverity.HealthWarn,
            [
                .. input
                    .Map.Pools.Values.Where(p => p is { Size: 1, Type: PoolType.Replicated })
                    .Select(p => $"pool '{p.Name}' has no replicas configured"),
            ],
            n => $"{n} pool(s) have no replicas configured"
        );
        checks.AddIfAny("POOL_FULL", HealthSeverity.HealthWarn, DescribeFullPools(input), n => $"{n} pool(s) full");
        checks.AddIfAny("POOL_NEAR_FULL", HealthSeverity.HealthWarn, [.. DescribePoolsNearQuota(input)], n =>
            $"{n} pool(s) nearing quota"
        );
        checks.AddIfAny("POOL_BACKFILLFULL", HealthSeverity.HealthWarn, DescribeBackfillfullPools(input), n =>
            $"{n} pool(s) backfillfull"
        );
        CheckPgCount(input, checks);
    }

    private static IEnumerable<string> DescribePoolsNearQuota(HealthInput input)
    {
        foreach (Pool pool in input.Map.Pools.Values.Where(PoolQuota.IsSet))
        {
            PgSummary sum = PgSummary.Compute(input.Pgs.Where(v => v.Pg.Pool == pool.Id));
            (double used, string quota) = new[]
            {
                (Used: pool.QuotaMaxBytes > 0 ? (double)sum.Bytes / pool.QuotaMaxBytes : 0, "quota_max_bytes"),
                (Used: pool.QuotaMaxObjects > 0 ? (double)sum.Objects / pool.QuotaMaxObjects : 0, "quota_max_objects"),
            }.MaxBy(static q => q.Used);
            if (used >= input.Map.NearfullRatio && used < 1)
            {
                yield return $"pool '{pool.Name}' has used {(int)(100 * used)}% of its quota; "
                    + $"raise the quota with 'cairn pool set {pool.Name} {quota} VALUE'";
            }
        }
    }

    private static string[] DescribeBackfillfullPools(HealthInput input)
    {
        HashSet<OsdId> osds =
        [
            .. input
                .Stats.Osds.Where(s =>
                    s is { CapacityBytes: > 0, Full: false }
                    && OsdHealth.GetUsedRatio(s) is var used
                    && used >= input.Map.BackfillfullRatio
                    && used < input.Map.FullRatio
                )
                .Select(static s => new OsdId(s.Osd)),
        ];
        return osds.Count == 0
            ? []
            :
            [
                .. input
                    .Pgs.Where(v => v.Mapping.Up.Any(osds.Contains))
                    .Select(static v => v.Pg.Pool)
                    .Distinct()
                    .Select(id =>
                        $"pool '{input.Map.Pools[id].Name}' has PGs on backfillfull OSDs; see 'cairn osd df'"
                    ),
            ];
    }

    /// <summary>
    /// Checks the number of PGs per OSD. The same limit applies when pools are created, so this check is raised only
    /// after --force was used or OSDs were removed.
    /// </summary>
    private static void CheckPgCount(HealthInput input, HealthCheckCollector checks)
    {
        long osds = input.Map.Osds.Count(static o => o is { Destroyed: false });
        long copies = input.Map.Pools.Values.Sum(static p => p.PgNum * p.Size);
        if (input.MaxPgsPerOsd > 0 && osds > 0 && copies > input.MaxPgsPerOsd * osds)
        {
            checks.Add(
                "TOO_MANY_PGS",
                HealthSeverity.HealthWarn,
                $"too many PGs per OSD ({(copies + osds - 1) / osds} > max {input.MaxPgsPerOsd})",
                (ulong)(copies / osds),
                [
                    "add OSDs or remove pools; if the OSDs have enough memory, "
                        + "raise the limit with 'cairn config set mon mon_max_pg_per_osd VALUE'",
                ]
            );
        }
    }

    private static string[] DescribeFullPools(HealthInput input) =>
        [
            .. input
                .Map.Pools.Values.Where(PoolQuota.IsSet)
                .Select(p => PoolQuota.GetFullReason(p, PgSummary.Compute(input.Pgs.Where(v => v.Pg.Pool == p.Id))))
                .OfType<string>(),
        ];
}

using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports pools that have no redundancy, are running out of space or quota, or have too many PGs.</summary>
internal static class PoolHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckRedundancy(input.Map, checks);
        CheckQuotas(input, checks);
        CheckBackfillfull(input, checks);
        CheckPgCount(input, checks);
    }

    private static void CheckRedundancy(OsdMap map, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (Pool pool in map.Pools.Values)
        {
            if (pool is { Size: 1, Type: PoolType.Replicated })
            {
                string detail = $"pool '{pool.Name}' has no replicas configured";
                findings.Add(new Finding(HealthSubjectKind.Pool, pool.Name, detail));
            }
        }

        checks.AddIfAny("POOL_NO_REDUNDANCY", HealthSeverity.HealthWarn, findings, count =>
            $"{count} pool(s) have no replicas configured"
        );
    }

    /// <summary>Reports the pools that have reached a quota, and those that are close to one.</summary>
    private static void CheckQuotas(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> full = [];
        List<Finding> nearFull = [];
        foreach (Pool pool in input.Map.Pools.Values.Where(PoolQuota.IsSet))
        {
            PgSummary usage = PgSummary.Compute(input.Pgs.Where(view => view.Pg.Pool == pool.Id));
            string? fullReason = PoolQuota.GetFullReason(pool, usage);
            if (fullReason is not null)
            {
                HealthSubjectKind reached = PoolQuota.HasReachedByteQuota(pool, usage)
                    ? HealthSubjectKind.ByteQuota
                    : HealthSubjectKind.ObjectQuota;
                full.Add(new Finding(reached, pool.Name, fullReason));
            }

            (HealthSubjectKind quota, double usedRatio) = GetMostUsedQuota(pool, usage);
            if (usedRatio >= input.Map.NearfullRatio && usedRatio < 1)
            {
                nearFull.Add(CreateNearFullFinding(pool, quota, usedRatio));
            }
        }

        checks.AddIfAny("POOL_FULL", HealthSeverity.HealthWarn, full, count => $"{count} pool(s) full");
        checks.AddIfAny("POOL_NEAR_FULL", HealthSeverity.HealthWarn, nearFull, count =>
            $"{count} pool(s) nearing quota"
        );
    }

    private static Finding CreateNearFullFinding(Pool pool, HealthSubjectKind quota, double usedRatio)
    {
        string detail = $"pool '{pool.Name}' has used {(int)(100 * usedRatio)}% of its quota";
        return new Finding(quota, pool.Name, detail);
    }

    /// <summary>Returns the quota that the pool is closest to, and the fraction of it that is used.</summary>
    private static (HealthSubjectKind Quota, double UsedRatio) GetMostUsedQuota(Pool pool, PgSummary usage)
    {
        double bytesRatio = pool.QuotaMaxBytes > 0 ? (double)usage.Bytes / pool.QuotaMaxBytes : 0;
        double objectsRatio = pool.QuotaMaxObjects > 0 ? (double)usage.Objects / pool.QuotaMaxObjects : 0;
        return bytesRatio >= objectsRatio
            ? (HealthSubjectKind.ByteQuota, bytesRatio)
            : (HealthSubjectKind.ObjectQuota, objectsRatio);
    }

    private static void CheckBackfillfull(HealthInput input, HealthCheckCollector checks)
    {
        IEnumerable<OsdStat> backfillfull = input.Stats.Osds.Where(stat => IsBackfillfull(input.Map, stat));
        HashSet<OsdId> osds = [.. backfillfull.Select(static stat => new OsdId(stat.Osd))];
        if (osds.Count == 0)
        {
            return;
        }

        List<string> detail = [];
        IEnumerable<PgView> affectedPgs = input.Pgs.Where(view => view.Mapping.Up.Any(osds.Contains));
        foreach (long poolId in affectedPgs.Select(static view => view.Pg.Pool).Distinct())
        {
            detail.Add($"pool '{input.Map.Pools[poolId].Name}' has PGs on backfillfull OSDs");
        }

        checks.AddIfAny("POOL_BACKFILLFULL", HealthSeverity.HealthWarn, detail, count =>
            $"{count} pool(s) backfillfull"
        );
    }

    /// <summary>Whether an OSD has reached backfillfull_ratio, but is not full.</summary>
    private static bool IsBackfillfull(OsdMap map, OsdStat stat)
    {
        if (stat.CapacityBytes == 0 || stat.Full)
        {
            return false;
        }

        double usedRatio = OsdHealth.GetUsedRatio(stat);
        return usedRatio >= map.BackfillfullRatio && usedRatio < map.FullRatio;
    }

    /// <summary>
    /// Checks the number of PGs per OSD. The same limit applies when pools are created, so this check is raised only
    /// after --force was used or OSDs were removed.
    /// </summary>
    private static void CheckPgCount(HealthInput input, HealthCheckCollector checks)
    {
        long osds = input.Map.Osds.Count(static osd => osd is { Destroyed: false });
        long copies = input.Map.Pools.Values.Sum(static pool => pool.PgNum * pool.Size);
        if (input.MaxPgsPerOsd == 0 || osds == 0 || copies <= input.MaxPgsPerOsd * osds)
        {
            return;
        }

        long pgsPerOsdRoundedUp = (copies + osds - 1) / osds;
        string summary = $"too many PGs per OSD ({pgsPerOsdRoundedUp} > max {input.MaxPgsPerOsd})";
        checks.Add("TOO_MANY_PGS", HealthSeverity.HealthWarn, summary, count: (ulong)(copies / osds), detail: []);
    }
}

using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports PGs whose scrub is long overdue, so that corrupt replicas would go undetected. A scrub is due after one and
/// a half intervals at the latest. The check allows one more week, because scrubs may be restricted to one day of the
/// week.
/// </summary>
internal static class OverdueScrubHealth
{
    private const long DayMs = 86_400_000;
    private const long GraceMs = 7 * DayMs;
    private const long DefaultScrubIntervalMs = DayMs;
    private const long DefaultDeepScrubIntervalMs = 7 * DayMs;
    private const ulong YearSeconds = 365 * 86_400;

    /// <summary>Lists the PGs whose regular scrub is overdue, and those whose deep scrub is.</summary>
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> notScrubbed = [];
        List<Finding> notDeepScrubbed = [];
        foreach (PgView view in input.Pgs)
        {
            PgStat? stat = view.Stat;
            if (stat is not { LastDeepScrubUnixMs: > 0 } || !input.Map.Pools.TryGetValue(view.Pg.Pool, out Pool? pool))
            {
                continue; // The PG is new, or has not reported.
            }

            // A deep scrub also counts as a regular one, so ageMs is never greater than deepAgeMs.
            long deepAgeMs = input.NowUnixMs - stat.LastDeepScrubUnixMs;
            long ageMs = Math.Min(deepAgeMs, input.NowUnixMs - stat.LastScrubUnixMs);
            if (deepAgeMs <= GraceMs)
            {
                continue; // Within the grace period, neither kind of scrub is overdue.
            }

            OsdStat? primary = input.Stats.GetOsdStat(view.Mapping.ActingPrimary);

            if (IsOverdue(ageMs, GetScrubIntervalMs(pool, primary)))
            {
                string detail = $"pg {view.Pg} was last scrubbed {ageMs / DayMs} days ago";
                notScrubbed.Add(new Finding(HealthSubjectKind.Pg, $"{view.Pg}", detail));
            }

            if (IsOverdue(deepAgeMs, GetDeepScrubIntervalMs(pool, primary)))
            {
                string detail = $"pg {view.Pg} was last deep-scrubbed {deepAgeMs / DayMs} days ago";
                notDeepScrubbed.Add(new Finding(HealthSubjectKind.Pg, $"{view.Pg}", detail));
            }
        }

        checks.AddIfAny("PG_NOT_SCRUBBED", HealthSeverity.HealthWarn, notScrubbed, count =>
            $"{count} pgs not scrubbed in time"
        );
        checks.AddIfAny("PG_NOT_DEEP_SCRUBBED", HealthSeverity.HealthWarn, notDeepScrubbed, count =>
            $"{count} pgs not deep-scrubbed in time"
        );
    }

    private static long GetScrubIntervalMs(Pool pool, OsdStat? primary)
    {
        ulong poolSeconds = PoolOptions.ScrubInterval.GetNumericValue(pool);
        return GetIntervalMs(poolSeconds, primary?.ScrubIntervalMs, DefaultScrubIntervalMs);
    }

    private static long GetDeepScrubIntervalMs(Pool pool, OsdStat? primary)
    {
        ulong poolSeconds = PoolOptions.DeepScrubInterval.GetNumericValue(pool);
        return GetIntervalMs(poolSeconds, primary?.DeepScrubIntervalMs, DefaultDeepScrubIntervalMs);
    }

    /// <summary>
    /// Returns the pool's interval if it sets one, otherwise the primary's, and otherwise the default.
    /// </summary>
    private static long GetIntervalMs(ulong poolSeconds, ulong? primaryMs, long defaultMs)
    {
        if (poolSeconds > 0)
        {
            return (long)Math.Min(poolSeconds, YearSeconds) * 1000;
        }

        if (primaryMs > 0)
        {
            return (long)primaryMs.Value;
        }

        return defaultMs;
    }

    private static bool IsOverdue(long ageMs, long intervalMs) => ageMs > intervalMs + (intervalMs / 2) + GraceMs;
}

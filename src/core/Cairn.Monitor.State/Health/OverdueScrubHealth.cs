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
    private const ulong YearSeconds = 365 * 86_400;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<string> late = [],
            deepLate = [];
        foreach (PgView view in input.Pgs)
        {
            if (
                view.Stat is not { LastDeepScrubUnixMs: > 0 } stat
                || !input.Map.Pools.TryGetValue(view.Pg.Pool, out Pool? pool)
            )
            {
                continue; // The PG is new, or has not reported.
            }

            long deepAgeMs = input.NowUnixMs - stat.LastDeepScrubUnixMs;
            long ageMs = Math.Min(deepAgeMs, input.NowUnixMs - stat.LastScrubUnixMs);
            OsdStat? primary = deepAgeMs > GraceMs ? input.Stats.GetOsdStat(view.Mapping.ActingPrimary) : null;
            if (IsOverdue(ageMs, PoolOptions.ScrubInterval.GetNumericValue(pool), primary?.ScrubIntervalMs, DayMs))
            {
                late.Add($"pg {view.Pg} was last scrubbed {ageMs / DayMs} days ago; run 'cairn scrub {view.Pg}'");
            }

            if (
                IsOverdue(
                    deepAgeMs,
                    PoolOptions.DeepScrubInterval.GetNumericValue(pool),
                    primary?.DeepScrubIntervalMs,
                    7 * DayMs
                )
            )
            {
                deepLate.Add(
                    $"pg {view.Pg} was last deep-scrubbed {deepAgeMs / DayMs} days ago; run 'cairn scrub --deep {view.Pg}'"
                );
            }
        }

        checks.AddIfAny("PG_NOT_SCRUBBED", HealthSeverity.HealthWarn, late, n => $"{n} pgs not scrubbed in time");
        checks.AddIfAny("PG_NOT_DEEP_SCRUBBED", HealthSeverity.HealthWarn, deepLate, n =>
            $"{n} pgs not deep-scrubbed in time"
        );
    }

    private static bool IsOverdue(long ageMs, ulong poolSeconds, ulong? primaryMs, long defaultMs)
    {
        long intervalMs =
            poolSeconds > 0 ? (long)Math.Min(poolSeconds, YearSeconds) * 1000
            : primaryMs > 0 ? (long)primaryMs
            : defaultMs;
        return ageMs > intervalMs + (intervalMs / 2) + GraceMs;
    }
}

using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// PGs whose scrub is long overdue, so that damage could go unnoticed. A scrub is due after one to one and a half intervals. It is late
/// after two, and at least a day after the first. Both times are by the primary's clock.
/// </summary>
internal static class LateScrubHealth
{
    private const long DayMs = 86_400_000;

    public static void Check(HealthInput input, HealthChecks checks)
    {
        checks.AddIfAny(
            "PG_NOT_SCRUBBED",
            HealthSeverity.HealthWarn,
            Late(input, PoolOptions.ScrubInterval, DayMs, static s => s.LastScrubUnixMs, "cairn scrub"),
            n => $"{n} pgs not scrubbed in time");
        checks.AddIfAny(
            "PG_NOT_DEEP_SCRUBBED",
            HealthSeverity.HealthWarn,
            Late(input, PoolOptions.DeepScrubInterval, 7 * DayMs, static s => s.LastDeepScrubUnixMs, "cairn scrub --deep"),
            n => $"{n} pgs not deep-scrubbed in time");
    }

    private static DetailLines<PgView> Late(HealthInput input, PoolOption interval, long usualMs, Func<PgStat, long> last, string command)
    {
        Dictionary<long, long> lateAfterMs = input.Map.Pools.Values.ToDictionary(static p => p.Id, pool =>
        {
            long ms = interval.NumberOf(pool) is > 0 and var seconds ? (long)Math.Min(seconds, 365 * 86_400) * 1000 : usualMs;
            return ms + Math.Max(ms, DayMs);
        });
        long AgeMs(PgView pg) => pg.Stat is { } stat && last(stat) > 0 ? stat.LastActiveUnixMs - last(stat) : 0;

        return new DetailLines<PgView>(
            [.. input.Pgs.Where(pg => AgeMs(pg) > DayMs && AgeMs(pg) > lateAfterMs[pg.Pg.Pool])],
            pg => $"pg {pg.Pg} has had none for {AgeMs(pg) / DayMs} days: '{command} {pg.Pg}'");
    }
}

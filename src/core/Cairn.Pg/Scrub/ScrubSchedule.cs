using Cairn.Maps;
using Cairn.Pg.Info;

namespace Cairn.Pg.Scrub;

/// <summary>
/// When a PG is due: metadata daily, data weekly, unless its pool or the options say otherwise; spread so that not all PGs are due
/// at once.
/// </summary>
/// <remarks>Source: Ceph's options of these names, and its <c>osd_scrub_interval_randomize_ratio</c> of 0.5.</remarks>
internal static class ScrubSchedule
{
    private const ulong YearSeconds = 365 * 86_400;
    private const long SpreadParts = 1024;

    /// <returns>True if a deep scrub is due, false if a shallow one is, and null if neither is.</returns>
    public static bool? IsDeepDue(PgId pg, PgHistory history, OsdMapFlags flags, Pool pool, ScrubTimes times, long nowUnixMs)
    {
        if (!times.Allow(nowUnixMs))
        {
            return null;
        }

        bool mayDeep = !flags.HasFlag(OsdMapFlags.NoDeepScrub) && !pool.Flags.HasFlag(PoolFlags.NoDeepScrub);
        if (mayDeep
            && IsOver(
                history.LastDeepScrubUnixMs, Spread(pg, IntervalMs(PoolOptions.DeepScrubInterval, pool, times.DeepIntervalMs)), nowUnixMs))
        {
            return true;
        }

        bool may = !flags.HasFlag(OsdMapFlags.NoScrub) && !pool.Flags.HasFlag(PoolFlags.NoScrub);
        return may
            && IsOver(history.LastScrubUnixMs, Spread(pg, IntervalMs(PoolOptions.ScrubInterval, pool, times.IntervalMs)), nowUnixMs)
            ? false
            : null;
    }

    private static long IntervalMs(PoolOption option, Pool pool, long usual) =>
        option.NumberOf(pool) is > 0 and var seconds ? (long)Math.Min(seconds, YearSeconds) * 1000 : usual;

    private static bool IsOver(long sinceUnixMs, long intervalMs, long nowUnixMs) =>
        nowUnixMs - sinceUnixMs > intervalMs || PgHistory.IsAhead(sinceUnixMs, nowUnixMs);

    // The offset comes from the PG's id, because the core has no source of randomness.
    private static long Spread(PgId pg, long intervalMs)
    {
        long part = ((pg.Seed * 0x9e3779b1L) + (pg.Pool * 31)) & (SpreadParts - 1);
        return intervalMs + (intervalMs / 2 / SpreadParts * part);
    }
}

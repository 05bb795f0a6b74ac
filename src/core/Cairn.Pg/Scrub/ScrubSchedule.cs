using Cairn.Maps;
using Cairn.Pg.Info;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Determines when a PG is due for a scrub: daily for a shallow scrub and weekly for a deep one, unless its pool or the
/// options override that. Jitter keeps PGs from all being due at the same time.
/// </summary>
/// <remarks>Source: Ceph's options of these names, and its <c>osd_scrub_interval_randomize_ratio</c> of 0.5.</remarks>
internal static class ScrubSchedule
{
    private const ulong YearSeconds = 365 * 86_400;
    private const long JitterSteps = 1024;

    /// <returns>True if a deep scrub is due, false if a shallow one is, and null if neither is.</returns>
    public static bool? IsDeepDue(
        PgId pg,
        PgHistory history,
        OsdMapFlags flags,
        Pool pool,
        ScrubTimeOptions times,
        long nowUnixMs
    )
    {
        if (!times.IsAllowed(nowUnixMs))
        {
            return null;
        }

        bool canDeepScrub = !flags.HasFlag(OsdMapFlags.NoDeepScrub) && !pool.Flags.HasFlag(PoolFlags.NoDeepScrub);
        if (
            canDeepScrub
            && HasElapsed(
                history.LastDeepScrubUnixMs,
                AddJitter(pg, GetIntervalMs(PoolOptions.DeepScrubInterval, pool, times.DeepIntervalMs)),
                nowUnixMs
            )
        )
        {
            return true;
        }

        bool canScrub = !flags.HasFlag(OsdMapFlags.NoScrub) && !pool.Flags.HasFlag(PoolFlags.NoScrub);
        return
            canScrub
            && HasElapsed(
                history.LastScrubUnixMs,
                AddJitter(pg, GetIntervalMs(PoolOptions.ScrubInterval, pool, times.IntervalMs)),
                nowUnixMs
            )
            ? false
            : null;
    }

    private static long GetIntervalMs(PoolOption option, Pool pool, long defaultMs) =>
        option.GetNumericValue(pool) is > 0 and var seconds ? (long)Math.Min(seconds, YearSeconds) * 1000 : defaultMs;

    private static bool HasElapsed(long sinceUnixMs, long intervalMs, long nowUnixMs) =>
        nowUnixMs - sinceUnixMs > intervalMs || PgHistory.IsInFuture(sinceUnixMs, nowUnixMs);

    // The offset comes from the PG's id, because the core has no source of randomness.
    private static long AddJitter(PgId pg, long intervalMs)
    {
        long part = ((pg.Seed * 0x9e3779b1L) + (pg.Pool * 31)) & (JitterSteps - 1);
        return intervalMs + (intervalMs / 2 / JitterSteps * part);
    }
}

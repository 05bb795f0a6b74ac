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

    /// <summary>The factors that hash a PG's seed and pool to one of the jitter steps.</summary>
    private const long SeedHashFactor = 0x9e3779b1;
    private const long PoolHashFactor = 31;

    /// <summary>
    /// Determines which kind of scheduled scrub should start now, if any. A scrub is due if the time window and the
    /// flags allow it, and its interval has elapsed. A deep scrub takes precedence.
    /// </summary>
    public static DueScrub GetDueScrub(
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
            return DueScrub.None;
        }

        bool canDeepScrub = !flags.HasFlag(OsdMapFlags.NoDeepScrub) && !pool.Flags.HasFlag(PoolFlags.NoDeepScrub);
        if (canDeepScrub && HasElapsed(history.LastDeepScrubUnixMs, GetDeepIntervalMs(pg, pool, times), nowUnixMs))
        {
            return DueScrub.Deep;
        }

        bool canScrub = !flags.HasFlag(OsdMapFlags.NoScrub) && !pool.Flags.HasFlag(PoolFlags.NoScrub);
        if (canScrub && HasElapsed(history.LastScrubUnixMs, GetShallowIntervalMs(pg, pool, times), nowUnixMs))
        {
            return DueScrub.Shallow;
        }

        return DueScrub.None;
    }

    private static long GetDeepIntervalMs(PgId pg, Pool pool, ScrubTimeOptions times) =>
        AddJitter(pg, GetIntervalMs(PoolOptions.DeepScrubInterval, pool, times.DeepIntervalMs));

    private static long GetShallowIntervalMs(PgId pg, Pool pool, ScrubTimeOptions times) =>
        AddJitter(pg, GetIntervalMs(PoolOptions.ScrubInterval, pool, times.IntervalMs));

    /// <summary>Returns the interval that the pool sets, up to a year, or the default if it sets none.</summary>
    private static long GetIntervalMs(PoolOption option, Pool pool, long defaultMs)
    {
        ulong seconds = option.GetNumericValue(pool);
        if (seconds == 0)
        {
            return defaultMs;
        }

        return (long)Math.Min(seconds, YearSeconds) * 1000;
    }

    private static bool HasElapsed(long sinceUnixMs, long intervalMs, long nowUnixMs) =>
        nowUnixMs - sinceUnixMs > intervalMs || PgHistory.IsInFuture(sinceUnixMs, nowUnixMs);

    /// <summary>
    /// Lengthens an interval by up to half. The amount comes from the PG's id, because the core has no source of
    /// randomness.
    /// </summary>
    private static long AddJitter(PgId pg, long intervalMs)
    {
        long hash = (pg.Seed * SeedHashFactor) + (pg.Pool * PoolHashFactor);
        long steps = hash & (JitterSteps - 1);
        long stepMs = intervalMs / 2 / JitterSteps;
        return intervalMs + (stepMs * steps);
    }
}

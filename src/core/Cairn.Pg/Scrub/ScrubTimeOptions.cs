namespace Cairn.Pg.Scrub;

/// <summary>
/// How often PGs are scrubbed automatically, and when such scrubs may start. Hours and days are in UTC, so that all
/// hosts agree. A window includes its beginning but not its end and may wrap around; one that ends where it begins is
/// unrestricted.
/// </summary>
/// <remarks>Source: Ceph's options of these names.</remarks>
public sealed record ScrubTimeOptions
{
    private const long HourMs = 3_600_000;
    private const long DayMs = 24 * HourMs;

    /// <summary>1 January 1970 was a Thursday, and Sunday is day 0.</summary>
    private const int FirstWeekDay = 4;

    /// <summary><c>osd_scrub_min_interval</c>, for pools that do not override it.</summary>
    public long IntervalMs { get; init; } = DayMs;

    /// <summary><c>osd_deep_scrub_interval</c>, for pools that do not override it.</summary>
    public long DeepIntervalMs { get; init; } = 7 * DayMs;

    /// <summary><c>osd_scrub_begin_hour</c> and <c>osd_scrub_end_hour</c>.</summary>
    public (int Begin, int End) Hours { get; init; }

    /// <summary><c>osd_scrub_begin_week_day</c> and <c>osd_scrub_end_week_day</c>.</summary>
    public (int Begin, int End) WeekDays { get; init; }

    /// <summary>Whether a scheduled scrub may start at this time.</summary>
    public bool IsAllowed(long unixMs)
    {
        long hour = unixMs / HourMs % 24;
        long weekDay = ((unixMs / DayMs) + FirstWeekDay) % 7;
        return IsWithin(hour, Hours) && IsWithin(weekDay, WeekDays);
    }

    private static bool IsWithin(long now, (int Begin, int End) window)
    {
        bool wrapsAround = window.Begin >= window.End;
        if (wrapsAround)
        {
            return now >= window.Begin || now < window.End;
        }

        return now >= window.Begin && now < window.End;
    }
}

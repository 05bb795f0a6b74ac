namespace Cairn.Pg.Scrub;

/// <summary>
/// How often PGs are scrubbed by themselves, and at which times that may begin. Hours and days are those of UTC, so that all hosts agree. A
/// span includes its beginning and not its end, it may wrap around, and one that ends where it begins is without end.
/// </summary>
/// <remarks>Source: Ceph's options of these names.</remarks>
public sealed record ScrubTimes
{
    private const long HourMs = 3_600_000;
    private const long DayMs = 24 * HourMs;

    /// <summary>1 January 1970 was a Thursday, and Sunday is day 0.</summary>
    private const int FirstWeekDay = 4;

    /// <summary><c>osd_scrub_min_interval</c>, for pools that have none of their own.</summary>
    public long IntervalMs { get; init; } = DayMs;

    /// <summary><c>osd_deep_scrub_interval</c>, for pools that have none of their own.</summary>
    public long DeepIntervalMs { get; init; } = 7 * DayMs;

    /// <summary><c>osd_scrub_begin_hour</c> and <c>osd_scrub_end_hour</c>.</summary>
    public (int Begin, int End) Hours { get; init; }

    /// <summary><c>osd_scrub_begin_week_day</c> and <c>osd_scrub_end_week_day</c>.</summary>
    public (int Begin, int End) WeekDays { get; init; }

    /// <summary>Whether a scheduled scrub may start at this time.</summary>
    public bool Allow(long unixMs) => IsWithin(unixMs / HourMs % 24, Hours) && IsWithin(((unixMs / DayMs) + FirstWeekDay) % 7, WeekDays);

    private static bool IsWithin(long now, (int Begin, int End) span) =>
        span.Begin < span.End ? now >= span.Begin && now < span.End : now >= span.Begin || now < span.End;
}

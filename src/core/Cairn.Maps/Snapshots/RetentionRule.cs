using System.Globalization;

namespace Cairn.Maps.Snapshots;

/// <summary>
/// A snapshot retention rule. For example, "daily=7" takes one snapshot a day and keeps the newest seven. All periods
/// are in UTC, and weeks start on Monday.
/// </summary>
/// <param name="PeriodSeconds">
/// The length of a period in seconds, or 0 if <paramref name="PeriodMonths"/> specifies the length.
/// </param>
/// <param name="PeriodMonths">The length of a period in calendar months.</param>
/// <param name="Count">The number of periods whose snapshots are kept.</param>
public readonly record struct RetentionRule(uint PeriodSeconds, uint PeriodMonths, uint Count)
{
    private const long MsPerSecond = 1000;
    private const uint Minute = 60;
    private const uint Hour = 60 * Minute;
    private const uint Day = 24 * Hour;
    private const uint Week = 7 * Day;
    private const uint MinPeriodSeconds = 10;
    private const uint MaxCount = 10_000;

    /// <summary>The offset from Thursday, 1 January 1970, to the following Monday.</summary>
    private const long FirstMonday = 4 * Day;

    private static readonly (string Name, uint Seconds, uint Months)[] Periods =
    [
        ("hourly", Hour, 0),
        ("daily", Day, 0),
        ("weekly", Week, 0),
        ("monthly", 0, 1),
        ("yearly", 0, 12),
    ];

    private static readonly (char Unit, uint Seconds)[] Units =
    [
        ('w', Week),
        ('d', Day),
        ('h', Hour),
        ('m', Minute),
        ('s', 1),
    ];

    /// <summary>The reason why the rule is invalid, or null if it is valid.</summary>
    public string? ValidationError =>
        PeriodSeconds == 0 == (PeriodMonths == 0)
            ? "the retention period must be specified in either seconds or months, but not both"
        : PeriodSeconds is > 0 and < MinPeriodSeconds
            ? $"the retention period must be at least {MinPeriodSeconds} seconds"
        : Count is 0 or > MaxCount ? $"the number of snapshots to keep must be between 1 and {MaxCount}, not {Count}"
        : null;

    /// <returns>Whether the text is a valid rule, such as "hourly=24" or "15m=8".</returns>
    public static bool TryParse(string text, out RetentionRule rule)
    {
        rule = default;
        if (
            text.Split('=') is not [var period, var number]
            || !uint.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out uint count)
        )
        {
            return false;
        }

        if (Array.Find(Periods, p => p.Name == period) is { Name: not null } named)
        {
            rule = new RetentionRule(named.Seconds, named.Months, count);
        }
        else if (
            period.Length > 1
            && Array.Find(Units, u => u.Unit == period[^1]) is { Seconds: > 0 } unit
            && uint.TryParse(period[..^1], NumberStyles.None, CultureInfo.InvariantCulture, out uint multiplier)
            && (ulong)multiplier * unit.Seconds <= uint.MaxValue
        )
        {
            rule = new RetentionRule(multiplier * unit.Seconds, 0, count);
        }

        return rule != default && rule.ValidationError is null;
    }

    /// <summary>Returns the index of the period that contains a time.</summary>
    public long GetPeriodIndex(long unixMs)
    {
        if (PeriodSeconds > 0)
        {
            return ((unixMs / MsPerSecond) - FirstMonday) / PeriodSeconds;
        }

        DateTimeOffset time = DateTimeOffset.FromUnixTimeMilliseconds(unixMs);
        return ((time.Year * 12L) + time.Month - 1) / PeriodMonths;
    }

    public override string ToString()
    {
        (uint seconds, uint months) = (PeriodSeconds, PeriodMonths);
        string? period = Array.Find(Periods, p => p.Seconds == seconds && p.Months == months).Name;
        if (period is null && months > 0)
        {
            period = $"{months} months";
        }

        if (period is null)
        {
            (char unit, uint length) = Array.Find(Units, u => seconds % u.Seconds == 0);
            period = string.Create(CultureInfo.InvariantCulture, $"{seconds / length}{unit}");
        }

        return string.Create(CultureInfo.InvariantCulture, $"{period}={Count}");
    }
}

using System.Globalization;
using Cairn.Common;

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
    private const uint MonthsPerYear = 12;
    private const uint MinPeriodSeconds = 10;
    private const uint MaxCount = 10_000;

    /// <summary>The offset from Thursday, 1 January 1970, to the following Monday.</summary>
    private const long FirstMonday = 4 * Day;

    private static readonly NamedPeriod[] NamedPeriods =
    [
        new("hourly", Seconds: Hour, Months: 0),
        new("daily", Seconds: Day, Months: 0),
        new("weekly", Seconds: Week, Months: 0),
        new("monthly", Seconds: 0, Months: 1),
        new("yearly", Seconds: 0, Months: MonthsPerYear),
    ];

    /// <summary>The units of periods such as "15m", longest first.</summary>
    private static readonly TimeUnit[] Units =
    [
        new('w', Week),
        new('d', Day),
        new('h', Hour),
        new('m', Minute),
        new('s', 1),
    ];

    /// <summary>The reason why the rule is invalid, or null if it is valid.</summary>
    public string? ValidationError
    {
        get
        {
            bool hasSeconds = PeriodSeconds > 0;
            bool hasMonths = PeriodMonths > 0;
            if (hasSeconds == hasMonths)
            {
                return "the retention period must be specified in either seconds or months, but not both";
            }

            if (hasSeconds && PeriodSeconds < MinPeriodSeconds)
            {
                return $"the retention period must be at least {MinPeriodSeconds} seconds";
            }

            if (Count is 0 or > MaxCount)
            {
                return $"the number of snapshots to keep must be between 1 and {MaxCount}, not {Count}";
            }

            return null;
        }
    }

    /// <summary>The length of a period in milliseconds, if each month has 31 days.</summary>
    public long LongestPeriodMs => (PeriodSeconds + (PeriodMonths * 31L * Day)) * MsPerSecond;

    /// <returns>Whether the text is a valid rule, such as "hourly=24" or "15m=8".</returns>
    public static bool TryParse(string text, out RetentionRule rule)
    {
        rule = default;
        if (text.Split('=') is not [string period, string countText])
        {
            return false;
        }

        if (!uint.TryParse(countText, NumberStyles.None, CultureInfo.InvariantCulture, out uint count))
        {
            return false;
        }

        NamedPeriod? named = Array.Find(NamedPeriods, p => p.Name == period);
        if (named is not null)
        {
            rule = new RetentionRule(named.Seconds, named.Months, count);
            return rule.ValidationError is null;
        }

        if (!TryParseDuration(period, out uint seconds))
        {
            return false;
        }

        rule = new RetentionRule(seconds, PeriodMonths: 0, count);
        return rule.ValidationError is null;
    }

    /// <summary>Returns the index of the period that contains a time.</summary>
    public long GetPeriodIndex(long unixMs)
    {
        if (PeriodSeconds > 0)
        {
            long secondsSinceFirstMonday = (unixMs / MsPerSecond) - FirstMonday;
            return secondsSinceFirstMonday / PeriodSeconds;
        }

        DateTimeOffset time = Timestamp.FromUnixMs(unixMs);
        long monthIndex = ((long)time.Year * MonthsPerYear) + time.Month - 1;
        return monthIndex / PeriodMonths;
    }

    public override string ToString()
    {
        string period = FormatPeriod(PeriodSeconds, PeriodMonths);
        return string.Create(CultureInfo.InvariantCulture, $"{period}={Count}");
    }

    /// <summary>Parses a number followed by a unit, such as "15m".</summary>
    private static bool TryParseDuration(string text, out uint seconds)
    {
        seconds = 0;
        if (text.Length < 2)
        {
            return false;
        }

        TimeUnit? unit = Array.Find(Units, u => u.Symbol == text[^1]);
        if (unit is null)
        {
            return false;
        }

        if (!uint.TryParse(text[..^1], NumberStyles.None, CultureInfo.InvariantCulture, out uint multiplier))
        {
            return false;
        }

        ulong total = (ulong)multiplier * unit.Seconds;
        if (total > uint.MaxValue)
        {
            return false;
        }

        seconds = (uint)total;
        return true;
    }

    private static string FormatPeriod(uint seconds, uint months)
    {
        NamedPeriod? named = Array.Find(NamedPeriods, p => p.Seconds == seconds && p.Months == months);
        if (named is not null)
        {
            return named.Name;
        }

        if (months > 0)
        {
            return $"{months} months";
        }

        TimeUnit longestUnit = Units.First(u => seconds % u.Seconds == 0);
        return string.Create(CultureInfo.InvariantCulture, $"{seconds / longestUnit.Seconds}{longestUnit.Symbol}");
    }

    private sealed record NamedPeriod(string Name, uint Seconds, uint Months);

    private sealed record TimeUnit(char Symbol, uint Seconds);
}

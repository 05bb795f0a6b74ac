using System.Globalization;

namespace Cairn.Maps.Snapshots;

/// <summary>
/// "daily=7": a snapshot a day, of which the newest seven are kept. Days, weeks and all others are counted by UTC, weeks from Monday on.
/// </summary>
/// <param name="EverySeconds">The length of a period. If it is 0, <paramref name="EveryMonths"/> gives the length.</param>
/// <param name="EveryMonths">Of the calendar.</param>
/// <param name="Count">How many periods' snapshots are kept.</param>
public readonly record struct KeepRule(uint EverySeconds, uint EveryMonths, uint Count)
{
    private const long MsPerSecond = 1000;
    private const uint Minute = 60;
    private const uint Hour = 60 * Minute;
    private const uint Day = 24 * Hour;
    private const uint Week = 7 * Day;
    private const uint SecondsMin = 10;
    private const uint CountMax = 10_000;

    /// <summary>From Thursday, 1 January 1970, to the Monday after it.</summary>
    private const long FirstMonday = 4 * Day;

    private static readonly (string Name, uint Seconds, uint Months)[] s_periods =
    [
        ("hourly", Hour, 0), ("daily", Day, 0), ("weekly", Week, 0), ("monthly", 0, 1), ("yearly", 0, 12),
    ];

    private static readonly (char Unit, uint Seconds)[] s_units = [('w', Week), ('d', Day), ('h', Hour), ('m', Minute), ('s', 1)];

    /// <summary>What is wrong with the rule, or null if it is valid.</summary>
    public string? Fault => EverySeconds == 0 == (EveryMonths == 0) ? "a period is one of seconds, or of months"
        : EverySeconds is > 0 and < SecondsMin ? $"there is a snapshot every {SecondsMin} seconds at most"
        : Count is 0 or > CountMax ? $"1 to {CountMax} are kept, not {Count}"
        : null;

    /// <returns>False unless the text is a valid rule such as "hourly=24" or "15m=8".</returns>
    public static bool TryParse(string text, out KeepRule rule)
    {
        rule = default;
        if (text.Split('=') is not [var period, var number]
            || !uint.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out uint count))
        {
            return false;
        }

        if (Array.Find(s_periods, p => p.Name == period) is { Name: not null } named)
        {
            rule = new KeepRule(named.Seconds, named.Months, count);
        }
        else if (period.Length > 1 && Array.Find(s_units, u => u.Unit == period[^1]) is { Seconds: > 0 } unit
            && uint.TryParse(period[..^1], NumberStyles.None, CultureInfo.InvariantCulture, out uint times)
            && (ulong)times * unit.Seconds <= uint.MaxValue)
        {
            rule = new KeepRule(times * unit.Seconds, 0, count);
        }

        return rule != default && rule.Fault is null;
    }

    /// <summary>The number of the period that a time is in.</summary>
    public long PeriodOf(long unixMs)
    {
        if (EverySeconds > 0)
        {
            return ((unixMs / MsPerSecond) - FirstMonday) / EverySeconds;
        }

        DateTimeOffset time = DateTimeOffset.FromUnixTimeMilliseconds(unixMs);
        return ((time.Year * 12L) + time.Month - 1) / EveryMonths;
    }

    public override string ToString()
    {
        (uint seconds, uint months) = (EverySeconds, EveryMonths);
        string? period = Array.Find(s_periods, p => p.Seconds == seconds && p.Months == months).Name;
        if (period is null && months > 0)
        {
            period = $"{months} months";
        }

        if (period is null)
        {
            (char unit, uint length) = Array.Find(s_units, u => seconds % u.Seconds == 0);
            period = string.Create(CultureInfo.InvariantCulture, $"{seconds / length}{unit}");
        }

        return string.Create(CultureInfo.InvariantCulture, $"{period}={Count}");
    }
}

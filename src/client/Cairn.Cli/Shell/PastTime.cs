using System.Globalization;

namespace Cairn.Cli.Shell;

/// <summary>
/// Times that have passed, as people say them: "yesterday 14:00", "2026-12-21 14:00:30", "monday 8:00", "14:00", "2h ago".
/// </summary>
internal static class PastTime
{
    private const string Ago = "ago";
    private const int DaysPerWeek = 7;

    private static readonly string[] s_times = ["H:mm", "H:mm:ss"];

    /// <param name="now">The current time, with the offset of the intended time zone.</param>
    /// <returns>Null if the text is not a time, or has no time of day. The result may be in the future.</returns>
    public static DateTimeOffset? Parse(string text, DateTimeOffset now)
    {
        string[] words = text.ToLowerInvariant().Split(' ', StringSplitOptions.RemoveEmptyEntries);
        return words switch
        {
            ["now"] => now,
            [.. var span, Ago] => ParseSpan(string.Concat(span)) is { } passed ? now - passed : null,
            [var time] when ParseTime(time) is { } at =>
                Local(now.Date + at) is var today && today <= now ? today : Local(now.Date.AddDays(-1) + at),
            [var day, var time] when ParseDay(day, now) is { } date && ParseTime(time) is { } at => Local(date + at),
            [var one] when one.Contains('t', StringComparison.Ordinal) => ParseIso(text.Trim()),
            _ => null,
        };
    }

    /// <summary>As <see cref="Parse"/>, but a day alone is its beginning, and "2 days" are two days ago.</summary>
    public static DateTimeOffset? ParseLoosely(string text, DateTimeOffset now) =>
        Parse(text, now) ?? Parse($"{text} 0:00", now) ?? Parse($"{text} {Ago}", now);

    private static DateTimeOffset Local(DateTime time) => new(time, TimeZoneInfo.Local.GetUtcOffset(time));

    private static DateTime? ParseDay(string day, DateTimeOffset now)
    {
        if (DateTime.TryParseExact(day, "yyyy-MM-dd", CultureInfo.InvariantCulture, DateTimeStyles.None, out DateTime date))
        {
            return date;
        }

        int weekday = Array.FindIndex(
            CultureInfo.InvariantCulture.DateTimeFormat.DayNames, name => name.Equals(day, StringComparison.OrdinalIgnoreCase));
        return day switch
        {
            "today" => now.Date,
            "yesterday" => now.Date.AddDays(-1),
            _ when weekday >= 0 => now.Date.AddDays(-((((int)now.DayOfWeek - weekday + DaysPerWeek - 1) % DaysPerWeek) + 1)),
            _ => null,
        };
    }

    private static TimeSpan? ParseTime(string time) =>
        DateTime.TryParseExact(time, s_times, CultureInfo.InvariantCulture, DateTimeStyles.None, out DateTime at) ? at.TimeOfDay : null;

    private static DateTimeOffset? ParseIso(string text) =>
        DateTimeOffset.TryParse(text, CultureInfo.InvariantCulture, DateTimeStyles.AssumeLocal, out DateTimeOffset at) ? at : null;

    /// <summary>"2hours", "90min", "1week".</summary>
    private static TimeSpan? ParseSpan(string text)
    {
        string number = string.Concat(text.TakeWhile(static c => char.IsAsciiDigit(c) || c == '.'));
        string unit = text[number.Length..];
        return unit switch
        {
            "" => null,
            "w" or "week" or "weeks" => Quantity.ParseDuration(number + "d") * DaysPerWeek,
            "day" or "days" => Quantity.ParseDuration(number + "d"),
            "hour" or "hours" => Quantity.ParseDuration(number + "h"),
            "minute" or "minutes" => Quantity.ParseDuration(number + "m"),
            "second" or "seconds" => Quantity.ParseDuration(number + "s"),
            _ => Quantity.ParseDuration(text),
        };
    }
}

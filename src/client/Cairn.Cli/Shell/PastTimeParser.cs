using System.Globalization;
using Cairn.Admin;

namespace Cairn.Cli.Shell;

/// <summary>
/// Parses informal descriptions of past times, such as "yesterday 14:00", "2026-12-21 14:00:30", "monday 8:00", "14:00"
/// and "2h ago".
/// </summary>
internal static class PastTimeParser
{
    private const string Ago = "ago";
    private const int DaysPerWeek = 7;

    private static readonly string[] TimeFormats = ["H:mm", "H:mm:ss"];

    /// <param name="now">The current time, with the offset of the intended time zone.</param>
    /// <returns>Null if the text is not a time, or has no time of day. The result may be in the future.</returns>
    public static DateTimeOffset? Parse(string text, DateTimeOffset now)
    {
        string[] words = text.ToLowerInvariant().Split(' ', StringSplitOptions.RemoveEmptyEntries);
        return words switch
        {
            ["now"] => now,
            [.. var span, Ago] => ParseDuration(string.Concat(span)) is { } elapsed ? now - elapsed : null,
            [var time] when ParseTimeOfDay(time) is { } at => ToLocalDateTimeOffset(now.Date + at) is var today
            && today <= now
                ? today
                : ToLocalDateTimeOffset(now.Date.AddDays(-1) + at),
            [var day, var time] when ParseDay(day, now) is { } date && ParseTimeOfDay(time) is { } at =>
                ToLocalDateTimeOffset(date + at),
            [var one] when one.Contains('t', StringComparison.Ordinal) => ParseIso8601(text.Trim()),
            _ => null,
        };
    }

    /// <summary>
    /// Like <see cref="Parse"/>, but a bare date means the start of that day, and "2 days" means two days ago.
    /// </summary>
    public static DateTimeOffset? ParseLenient(string text, DateTimeOffset now) =>
        Parse(text, now) ?? Parse($"{text} 0:00", now) ?? Parse($"{text} {Ago}", now);

    /// <summary>
    /// Whether the text has a time of day without a UTC offset, and clocks in this zone showed that time twice.
    /// </summary>
    /// <param name="parsed">The result of <see cref="Parse"/>.</param>
    public static bool IsAmbiguous(string text, DateTimeOffset parsed, TimeZoneInfo zone) =>
        zone.IsAmbiguousTime(parsed) && ParseTimeOfDay(text.Trim().Split(' ', 'T', 't')[^1]) is not null;

    private static DateTimeOffset ToLocalDateTimeOffset(DateTime time) =>
        new(time, TimeZoneInfo.Local.GetUtcOffset(time));

    private static DateTime? ParseDay(string day, DateTimeOffset now)
    {
        if (
            DateTime.TryParseExact(
                day,
                "yyyy-MM-dd",
                CultureInfo.InvariantCulture,
                DateTimeStyles.None,
                out DateTime date
            )
        )
        {
            return date;
        }

        int weekday = Array.FindIndex(CultureInfo.InvariantCulture.DateTimeFormat.DayNames, name =>
            name.Equals(day, StringComparison.OrdinalIgnoreCase)
        );
        return day switch
        {
            "today" => now.Date,
            "yesterday" => now.Date.AddDays(-1),
            _ when weekday >= 0 => now.Date.AddDays(
                -((((int)now.DayOfWeek - weekday + DaysPerWeek - 1) % DaysPerWeek) + 1)
            ),
            _ => null,
        };
    }

    private static TimeSpan? ParseTimeOfDay(string time) =>
        DateTime.TryParseExact(time, TimeFormats, CultureInfo.InvariantCulture, DateTimeStyles.None, out DateTime at)
            ? at.TimeOfDay
            : null;

    private static DateTimeOffset? ParseIso8601(string text) =>
        DateTimeOffset.TryParse(text, CultureInfo.InvariantCulture, DateTimeStyles.AssumeLocal, out DateTimeOffset at)
            ? at
            : null;

    /// <summary>Parses a duration such as "2hours", "90min" or "1week".</summary>
    private static TimeSpan? ParseDuration(string text)
    {
        string number = string.Concat(text.TakeWhile(static c => char.IsAsciiDigit(c) || c == '.'));
        string unit = text[number.Length..];
        return unit switch
        {
            "" => null,
            "w" or "week" or "weeks" => QuantityParser.ParseDuration(number + "d") * DaysPerWeek,
            "day" or "days" => QuantityParser.ParseDuration(number + "d"),
            "hour" or "hours" => QuantityParser.ParseDuration(number + "h"),
            "minute" or "minutes" => QuantityParser.ParseDuration(number + "m"),
            "second" or "seconds" => QuantityParser.ParseDuration(number + "s"),
            _ => QuantityParser.ParseDuration(text),
        };
    }
}

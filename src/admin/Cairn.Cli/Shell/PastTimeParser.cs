using System.Globalization;
using Cairn.Hosting;

namespace Cairn.Cli.Shell;

/// <summary>
/// Parses informal descriptions of past times, such as "yesterday 14:00", "2026-12-21 14:00:30", "monday 8:00", "14:00"
/// and "2h ago".
/// </summary>
internal static class PastTimeParser
{
    private const string Ago = "ago";
    private const string DateFormat = "yyyy-MM-dd";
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
            [.. var duration, Ago] => ParseTimeAgo(string.Concat(duration), now),
            [var word] => ParseSingleWord(word, text, now),
            [var day, var time] => ParseDayAndTime(day, time, now),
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
    public static bool IsAmbiguous(string text, DateTimeOffset parsed, TimeZoneInfo zone)
    {
        if (!zone.IsAmbiguousTime(parsed))
        {
            return false;
        }

        // If the text ends with a UTC offset, its last part is not a valid time of day.
        string lastPart = text.Trim().Split(' ', 'T', 't')[^1];
        return ParseTimeOfDay(lastPart) is not null;
    }

    /// <summary>Parses a time of day, which means its latest occurrence, or else an ISO 8601 timestamp.</summary>
    private static DateTimeOffset? ParseSingleWord(string lowercaseWord, string originalText, DateTimeOffset now)
    {
        TimeSpan? timeOfDay = ParseTimeOfDay(lowercaseWord);
        if (timeOfDay is not null)
        {
            return GetLatestOccurrence(timeOfDay.Value, now);
        }

        if (lowercaseWord.Contains('t', StringComparison.Ordinal))
        {
            return ParseIso8601(originalText.Trim());
        }

        return null;
    }

    private static DateTimeOffset GetLatestOccurrence(TimeSpan timeOfDay, DateTimeOffset now)
    {
        DateTimeOffset today = ToLocalDateTimeOffset(now.Date + timeOfDay);
        if (today <= now)
        {
            return today;
        }

        DateTime yesterday = now.Date.AddDays(-1);
        return ToLocalDateTimeOffset(yesterday + timeOfDay);
    }

    private static DateTimeOffset? ParseDayAndTime(string day, string time, DateTimeOffset now)
    {
        DateTime? date = ParseDay(day, now);
        TimeSpan? timeOfDay = ParseTimeOfDay(time);
        if (date is null || timeOfDay is null)
        {
            return null;
        }

        return ToLocalDateTimeOffset(date.Value + timeOfDay.Value);
    }

    private static DateTimeOffset ToLocalDateTimeOffset(DateTime time) =>
        new(time, TimeZoneInfo.Local.GetUtcOffset(time));

    /// <summary>
    /// Parses a date, "today", "yesterday" or the name of a weekday. Returns null for any other text.
    /// </summary>
    private static DateTime? ParseDay(string day, DateTimeOffset now)
    {
        CultureInfo culture = CultureInfo.InvariantCulture;
        if (DateTime.TryParseExact(day, DateFormat, culture, DateTimeStyles.None, out DateTime date))
        {
            return date;
        }

        if (day == "today")
        {
            return now.Date;
        }

        if (day == "yesterday")
        {
            return now.Date.AddDays(-1);
        }

        string[] dayNames = culture.DateTimeFormat.DayNames;
        int weekday = Array.FindIndex(dayNames, name => name.Equals(day, StringComparison.OrdinalIgnoreCase));
        if (weekday < 0)
        {
            return null;
        }

        // A weekday is always in the past, so "monday" on a Monday means a week ago.
        int daysAgo = (int)now.DayOfWeek - weekday;
        if (daysAgo <= 0)
        {
            daysAgo += DaysPerWeek;
        }

        return now.Date.AddDays(-daysAgo);
    }

    private static TimeSpan? ParseTimeOfDay(string time) =>
        DateTime.TryParseExact(time, TimeFormats, CultureInfo.InvariantCulture, DateTimeStyles.None, out DateTime at)
            ? at.TimeOfDay
            : null;

    private static DateTimeOffset? ParseIso8601(string text) =>
        DateTimeOffset.TryParse(text, CultureInfo.InvariantCulture, DateTimeStyles.AssumeLocal, out DateTimeOffset at)
            ? at
            : null;

    /// <returns>Null if the text is not a duration, or if the result would be too early to represent.</returns>
    private static DateTimeOffset? ParseTimeAgo(string text, DateTimeOffset now)
    {
        // The margin of a day leaves room for any UTC offset.
        TimeSpan limit = now - DateTimeOffset.MinValue.AddDays(1);
        TimeSpan? duration = ParseDuration(text);
        return duration <= limit ? now - duration : null;
    }

    private static TimeSpan? ParseWeeks(string number)
    {
        TimeSpan? days = QuantityParser.ParseDuration(number + "d");
        return days < TimeSpan.MaxValue / DaysPerWeek ? days * DaysPerWeek : null;
    }

    /// <summary>Parses a duration such as "2hours", "90min" or "1week".</summary>
    private static TimeSpan? ParseDuration(string text)
    {
        string number = string.Concat(text.TakeWhile(static c => char.IsAsciiDigit(c) || c == '.'));
        string unit = text[number.Length..];
        return unit switch
        {
            "" => null,
            "w" or "week" or "weeks" => ParseWeeks(number),
            "day" or "days" => QuantityParser.ParseDuration(number + "d"),
            "hour" or "hours" => QuantityParser.ParseDuration(number + "h"),
            "minute" or "minutes" => QuantityParser.ParseDuration(number + "m"),
            "second" or "seconds" => QuantityParser.ParseDuration(number + "s"),
            _ => QuantityParser.ParseDuration(text),
        };
    }
}

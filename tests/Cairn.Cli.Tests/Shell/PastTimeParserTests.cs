using System.Globalization;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed class PastTimeParserTests
{
    /// <summary>A Wednesday.</summary>
    private static readonly DateTime Now = new(2026, 1, 7, 10, 20, 30);

    [Theory]
    [InlineData("yesterday 14:00", "2026-01-06 14:00:00")]
    [InlineData("today 9:05", "2026-01-07 09:05:00")]
    [InlineData("Monday 08:00:01", "2026-01-05 08:00:01")]
    [InlineData("wednesday 08:00", "2025-12-31 08:00:00")]
    [InlineData("2025-12-24 18:00", "2025-12-24 18:00:00")]
    [InlineData("2025-12-24T18:00:05", "2025-12-24 18:00:05")]
    [InlineData("10:00", "2026-01-07 10:00:00")]
    [InlineData("10:30", "2026-01-06 10:30:00")]
    [InlineData("2h ago", "2026-01-07 08:20:30")]
    [InlineData("3 days ago", "2026-01-04 10:20:30")]
    [InlineData("1 week ago", "2025-12-31 10:20:30")]
    [InlineData("90 min ago", "2026-01-07 08:50:30")]
    [InlineData("now", "2026-01-07 10:20:30")]
    public void Informal_times_are_parsed(string text, string expected) =>
        Assert.Equal(
            expected,
            PastTimeParser
                .Parse(text, new DateTimeOffset(Now, TimeZoneInfo.Local.GetUtcOffset(Now)))
                ?.ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture)
        );

    [Theory]
    [InlineData("yesterday", "2026-01-06 00:00:00")]
    [InlineData("2026-01-05", "2026-01-05 00:00:00")]
    [InlineData("2 days", "2026-01-05 10:20:30")]
    [InlineData("2h ago", "2026-01-07 08:20:30")]
    [InlineData("someday", null)]
    public void Lenient_parsing_accepts_a_bare_day_or_duration(string text, string? expected) =>
        Assert.Equal(
            expected,
            PastTimeParser
                .ParseLenient(text, new DateTimeOffset(Now, TimeZoneInfo.Local.GetUtcOffset(Now)))
                ?.ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture)
        );

    [Theory]
    [InlineData("2027-10-31 02:30", 1, true)]
    [InlineData("2027-10-31T02:30:00", 1, true)]
    [InlineData("2027-10-31 03:30", 2, false)]
    [InlineData("2027-10-31T02:30+01:00", 1, false)]
    [InlineData("2h ago", 1, false)]
    public void A_local_time_is_ambiguous_in_the_hour_in_which_daylight_saving_time_ends(
        string text,
        int utcHour,
        bool expected
    )
    {
        static TimeZoneInfo.TransitionTime On(int month) =>
            TimeZoneInfo.TransitionTime.CreateFixedDateRule(DateTime.MinValue.AddHours(3), month, 31);
        TimeZoneInfo.AdjustmentRule summer = TimeZoneInfo.AdjustmentRule.CreateAdjustmentRule(
            Now.Date,
            Now.Date.AddYears(9),
            TimeSpan.FromHours(1),
            On(3),
            On(10)
        );
        TimeZoneInfo zone = TimeZoneInfo.CreateCustomTimeZone(
            "CET",
            TimeSpan.FromHours(1),
            "CET",
            "CET",
            "CEST",
            [summer]
        );
        Assert.Equal(
            expected,
            PastTimeParser.IsAmbiguous(text, new DateTimeOffset(2027, 10, 31, utcHour, 30, 0, TimeSpan.Zero), zone)
        );
    }

    [Theory]
    [InlineData("")]
    [InlineData("yesterday")]
    [InlineData("2026-01-05")]
    [InlineData("someday 14:00")]
    [InlineData("yesterday 25:00")]
    [InlineData("ago")]
    [InlineData("2 parsecs ago")]
    [InlineData("999999 days ago")]
    [InlineData("9999999 weeks ago")]
    [InlineData("tuesday")]
    public void Text_without_a_valid_time_is_rejected(string text) =>
        Assert.Null(PastTimeParser.Parse(text, new DateTimeOffset(Now, TimeSpan.Zero)));
}

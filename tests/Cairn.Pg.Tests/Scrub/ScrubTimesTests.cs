using System.Globalization;
using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Tests.Scrub;

public sealed class ScrubTimesTests
{
    private static readonly Pool Pool = new() { Id = 1, Name = "data", Size = 3, MinSize = 2, PgNum = 1, PgpNum = 1, CrushRule = 0 };

    [Theory]
    [InlineData("2026-12-26 22:00", true)] // A Saturday.
    [InlineData("2026-12-26 21:59", false)]
    [InlineData("2026-12-27 05:59", true)]
    [InlineData("2026-12-27 06:00", false)]
    [InlineData("2026-12-28 01:00", false)]
    [InlineData("2026-12-25 23:00", false)]
    public void A_scrub_that_is_due_begins_only_in_its_hours_and_on_its_days(string utc, bool begins)
    {
        ScrubTimes weekendNights = new() { Hours = (22, 6), WeekDays = (6, 1) };
        long now = DateTimeOffset.Parse($"{utc}Z", CultureInfo.InvariantCulture).ToUnixTimeMilliseconds();
        Assert.Equal(begins, IsDeepDue(weekendNights, now) is not null);
        Assert.NotNull(IsDeepDue(new ScrubTimes(), now));
    }

    [Fact]
    public void The_intervals_of_the_options_count_where_the_pool_has_none()
    {
        Assert.Null(IsDeepDue(new ScrubTimes(), 60_000));
        Assert.False(IsDeepDue(new ScrubTimes { IntervalMs = 10_000 }, 60_000));
        Assert.True(IsDeepDue(new ScrubTimes { DeepIntervalMs = 10_000 }, 60_000));
    }

    private static bool? IsDeepDue(ScrubTimes times, long nowUnixMs) =>
        ScrubSchedule.IsDeepDue(new PgId(1, 0), new PgHistory(), OsdMapFlags.None, Pool, times, nowUnixMs);
}

using System.Globalization;
using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Tests.Scrub;

public sealed class ScrubTimeOptionsTests
{
    private static readonly Pool Pool = new()
    {
        Id = 1,
        Name = "data",
        Size = 3,
        MinSize = 2,
        PgNum = 1,
        PgpNum = 1,
        CrushRule = 0,
    };

    [Theory]
    [InlineData("2026-12-26 22:00", true)] // A Saturday.
    [InlineData("2026-12-26 21:59", false)]
    [InlineData("2026-12-27 05:59", true)]
    [InlineData("2026-12-27 06:00", false)]
    [InlineData("2026-12-28 01:00", false)]
    [InlineData("2026-12-25 23:00", false)]
    public void A_due_scrub_starts_only_within_the_configured_hours_and_days(string utc, bool begins)
    {
        ScrubTimeOptions weekendNights = new() { Hours = (22, 6), WeekDays = (6, 1) };
        long now = DateTimeOffset.Parse($"{utc}Z", CultureInfo.InvariantCulture).ToUnixTimeMilliseconds();
        Assert.Equal(begins, GetDueScrub(weekendNights, now) != DueScrub.None);
        Assert.NotEqual(DueScrub.None, GetDueScrub(new ScrubTimeOptions(), now));
    }

    [Fact]
    public void The_configured_intervals_apply_if_the_pool_has_none()
    {
        Assert.Equal(DueScrub.None, GetDueScrub(new ScrubTimeOptions(), 60_000));
        Assert.Equal(DueScrub.Shallow, GetDueScrub(new ScrubTimeOptions { IntervalMs = 10_000 }, 60_000));
        Assert.Equal(DueScrub.Deep, GetDueScrub(new ScrubTimeOptions { DeepIntervalMs = 10_000 }, 60_000));
    }

    private static DueScrub GetDueScrub(ScrubTimeOptions times, long nowUnixMs) =>
        ScrubSchedule.GetDueScrub(new PgId(1, 0), new PgHistory(), OsdMapFlags.None, Pool, times, nowUnixMs);
}

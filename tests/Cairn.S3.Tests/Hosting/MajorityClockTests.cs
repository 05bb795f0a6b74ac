using Cairn.S3.Hosting;

namespace Cairn.S3.Tests.Hosting;

public sealed class MajorityClockTests
{
    private static readonly DateTimeOffset Now = new(2030, 1, 1, 0, 0, 0, TimeSpan.Zero);

    /// <summary>The arguments are the errors of the clocks, in years.</summary>
    [Theory]
    [InlineData(10, new[] { 0 })]
    [InlineData(-10, new[] { 0, 0, 0 })]
    [InlineData(0, new[] { 0, 10, 0 })]
    [InlineData(10, new[] { 10, 0, 0 })]
    [InlineData(-10, new[] { -10, 0, 0 })]
    public void One_host_with_a_wrong_clock_is_outvoted_from_the_start(int host, int[] monitors)
    {
        MajorityClock clock = new(new FakeClock { Wall = Now.AddYears(host) });
        clock.Update([.. monitors.Select(Now.AddYears)]);
        Assert.Equal((Now.ToUnixTimeMilliseconds(), host != 0), (clock.NowMs, clock.Problem is not null));
    }

    [Theory]
    [InlineData(10, new int[0], 0)]
    [InlineData(0, new[] { 10 }, 0)]
    [InlineData(0, new[] { -10 }, 0)]
    [InlineData(10, new[] { 10, 10, 0 }, 10)]
    public void The_time_jumps_only_with_a_majority(int host, int[] monitors, int expected)
    {
        FakeClock time = new() { Wall = Now };
        MajorityClock clock = new(time);
        clock.Update([Now]);
        time.Wall = Now.AddYears(host);
        Assert.Equal(Now.ToUnixTimeMilliseconds(), clock.NowMs);

        clock.Update([.. monitors.Select(Now.AddYears)]);
        Assert.Equal(Now.AddYears(expected).ToUnixTimeMilliseconds(), clock.NowMs);
    }

    [Fact]
    public void Expiry_follows_a_jump_of_the_only_clock_after_it_has_lasted_for_an_hour()
    {
        FakeClock time = new() { Wall = Now };
        MajorityClock clock = new(time);
        clock.Update([Now]);

        // The first jump is corrected in time, and the third restarts the wait of the second.
        Assert.Equal(0, Advance(minutes: 1, errorDays: 3000));
        Assert.NotNull(clock.Problem);
        Assert.Equal(0, Advance(minutes: 59, errorDays: 0));
        Assert.Null(clock.Problem);
        Assert.Equal(0, Advance(minutes: 120, errorDays: 3));
        Assert.Equal(0, Advance(minutes: 59, errorDays: 5));
        Assert.Equal(0, Advance(minutes: 59, errorDays: 5));
        Assert.Equal(5, Advance(minutes: 1, errorDays: 5));
        Assert.Null(clock.Problem);

        // This returns the error of the time for expiry, in days.
        double Advance(int minutes, int errorDays)
        {
            time.Uptime += TimeSpan.FromMinutes(minutes);
            time.Wall = (Now + time.Uptime).AddDays(errorDays);
            clock.Update([time.Wall]);
            return (DateTimeOffset.FromUnixTimeMilliseconds(clock.ExpiryTimeMs) - Now - time.Uptime).TotalDays;
        }
    }

    private sealed class FakeClock : TimeProvider
    {
        public DateTimeOffset Wall { get; set; }

        public TimeSpan Uptime { get; set; }

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override DateTimeOffset GetUtcNow() => Wall;

        public override long GetTimestamp() => Uptime.Ticks;
    }
}

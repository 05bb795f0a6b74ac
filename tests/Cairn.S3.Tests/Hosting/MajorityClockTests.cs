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

    private sealed class FakeClock : TimeProvider
    {
        public DateTimeOffset Wall { get; set; }

        public override DateTimeOffset GetUtcNow() => Wall;

        public override long GetTimestamp() => 0;
    }
}

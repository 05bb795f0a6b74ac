using Cairn.Messaging.DataPlane;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class TransitTimeEstimatorTests
{
    private const long DayMs = 86_400_000;

    private readonly TransitTimeEstimator _times = new();

    /// <summary>The two clocks run at different rates, and either may be the faster one.</summary>
    [Theory]
    [InlineData(-400)]
    [InlineData(0)]
    [InlineData(400)]
    public void A_delay_is_still_detected_after_two_days_of_clock_drift(long driftPpm)
    {
        long Received(long ms) => ms + (ms * driftPpm / 1_000_000);

        for (long ms = 0; ms < 2 * DayMs; ms += 10_000)
        {
            Assert.InRange(_times.EstimateMs(ms, Received(ms)), 0, 1);
        }

        Assert.InRange(_times.EstimateMs(2 * DayMs, Received((2 * DayMs) + 3_000)), 2_980, 3_005);
        Assert.InRange(_times.EstimateMs((2 * DayMs) + 3_000, Received((2 * DayMs) + 3_000)), 0, 1);
    }

    [Fact]
    public void After_an_idle_period_the_estimate_omits_one_thousandth_of_that_period() =>
        Assert.Equal(3_000 - 100, _times.EstimateMs(97_000, 100_000));
}

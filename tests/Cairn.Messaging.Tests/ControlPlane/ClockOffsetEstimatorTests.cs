using Cairn.Hosting;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class ClockOffsetEstimatorTests
{
    [Theory]
    [InlineData(1000, 1000, 1000, 0)]
    [InlineData(1000, 1400, 2000, 0)] // Any offset within the round-trip time is indistinguishable from zero.
    [InlineData(1000, 5000, 1200, 3800)]
    [InlineData(1000, 500, 1200, -500)]
    public void Round_trip_time_is_not_mistaken_for_clock_skew(long sent, long remote, long received, long ahead) =>
        Assert.Equal(ahead, ClockOffsetEstimator.EstimateMs(sent, remote, received));
}

using Cairn.Hosting;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class ClockOffsetTests
{
    [Theory]
    [InlineData(1000, 1000, 1000, 0)]
    [InlineData(1000, 1400, 2000, 0)] // Within the time that the answer took it may be anything.
    [InlineData(1000, 5000, 1200, 3800)]
    [InlineData(1000, 500, 1200, -500)]
    public void What_the_way_took_is_no_difference_of_clocks(long asked, long other, long answered, long ahead) =>
        Assert.Equal(ahead, ClockOffset.AheadMs(asked, other, answered));
}

using Cairn.Osd.Reports;

namespace Cairn.Osd.Tests.Reports;

public sealed class LatencyWindowTests
{
    [Fact]
    public void One_slow_minute_does_not_raise_the_sustained_latency_but_two_do()
    {
        var latency = new LatencyWindow();
        Add(latency, 1000, LatencyWindow.IntervalCount - 1);
        Assert.Equal(0, latency.SustainedUs);
        Add(latency, 1000, 1);
        Add(latency, 90_000, LatencyWindow.IntervalCount / 2); // One minute.
        Assert.Equal(1000, latency.SustainedUs);
        Add(latency, 0, 100); // Idle intervals are ignored.
        Assert.Equal((0, 1000), (latency.CurrentUs, latency.SustainedUs));
        Add(latency, 90_000, LatencyWindow.IntervalCount / 2);
        Assert.Equal(90_000, latency.SustainedUs);
        Add(latency, 1000, LatencyWindow.IntervalCount / 2);
        Assert.Equal(1000, latency.SustainedUs);
    }

    private static void Add(LatencyWindow latency, long medianUs, int intervals)
    {
        for (int i = 0; i < intervals; i++)
        {
            latency.Add(medianUs);
        }
    }
}

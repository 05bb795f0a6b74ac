using Cairn.Osd.Reports;
using Cairn.Store;

namespace Cairn.Osd.Tests;

public sealed class CleaningCostTrackerTests
{
    [Fact]
    public void Cleaning_is_reported_for_at_least_one_minute_and_at_most_two()
    {
        var tracker = new CleaningCostTracker();
        var total = new CleaningCost(MovedBytes: 300, FreedBytes: 100);

        Assert.Equal(0, tracker.Update(default, nowMs: 0));
        Assert.Equal(3, tracker.Update(total, nowMs: 59_000));
        Assert.Equal(3, tracker.Update(total, nowMs: 60_000));
        Assert.Equal(3, tracker.Update(total, nowMs: 119_000));
        Assert.Equal(0, tracker.Update(total, nowMs: 120_000));
    }
}

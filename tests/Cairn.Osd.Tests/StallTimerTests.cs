namespace Cairn.Osd.Tests;

public sealed class StallTimerTests
{
    [Fact]
    public void A_stall_lasts_while_there_is_work_and_none_completes()
    {
        StallTimer stall = new();
        int[] Check(int count, ulong progress, bool hasWork) =>
            [.. Enumerable.Range(0, count).Select(_ => stall.Check(progress, hasWork))];

        Assert.Equal([0, 1, 2, 3], Check(4, progress: 0, hasWork: true));
        Assert.Equal([0], Check(1, progress: 8, hasWork: true)); // Slow work is not stuck.
        Assert.Equal([0, 0, 0], Check(3, progress: 8, hasWork: false));
        Assert.Equal([0, 1], Check(2, progress: 8, hasWork: true));
    }
}

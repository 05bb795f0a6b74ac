namespace Cairn.S3.Tests.Limits;

public sealed class PgQueueTests
{
    private readonly PgQueue _queue = new();

    [Fact]
    public void Only_a_silent_PG_limits_the_operations_that_wait_for_it()
    {
        Assert.Equal(200, Enter(200, nowMs: 5000));
        Assert.Equal(0, Enter(1, nowMs: 6000));

        // Timeouts make room, but do not show that the PG is back.
        for (int i = 0; i < 200; i++)
        {
            _queue.Leave(isAnswered: false, nowMs: 35_000);
        }

        Assert.Equal(PgQueue.MaxOverdue, Enter(200, nowMs: 35_000));

        _queue.Leave(isAnswered: true, nowMs: 36_000);
        Assert.Equal(200, Enter(200, nowMs: 36_000));
    }

    private int Enter(int count, long nowMs) => Enumerable.Range(0, count).Count(_ => _queue.TryEnter(nowMs));
}

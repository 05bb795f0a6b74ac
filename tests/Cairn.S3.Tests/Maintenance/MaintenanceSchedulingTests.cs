using Cairn.Buckets.Maintenance;
using Cairn.S3.Maintenance;

namespace Cairn.S3.Tests.Maintenance;

/// <summary>Tests the order in which maintenance does its work, and what its cursors keep.</summary>
public sealed class MaintenanceSchedulingTests
{
    [Fact]
    public async Task A_small_job_ends_while_endless_ones_occupy_all_turns()
    {
        using SliceQueue queue = new(new FixedTimers(Timeout.InfiniteTimeSpan));
        TaskCompletionSource isSmallDone = new();
        Task[] endless = [.. Enumerable.Range(0, 2 * SliceQueue.MaxActive).Select(_ => RunEndlessAsync())];

        int slices = 0;
        await queue.RunAsync(_ => Task.FromResult(++slices < 3), default).WaitAsync(Hang.Limit);

        isSmallDone.SetResult();
        await Task.WhenAll(endless);
        Assert.Equal(3, slices);

        Task RunEndlessAsync() => queue.RunAsync(RunSliceAsync, default);

        async Task<bool> RunSliceAsync(CancellationToken token)
        {
            await Task.Yield();
            return !isSmallDone.Task.IsCompleted;
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Blocked_slices_hold_up_the_others_only_until_their_turns_have_ended(bool haveTurnsEnded)
    {
        using SliceQueue queue = new(new FixedTimers(haveTurnsEnded ? TimeSpan.Zero : Timeout.InfiniteTimeSpan));
        TaskCompletionSource<bool> inactivePg = new();
        Task[] blocked =
        [
            .. Enumerable.Range(0, SliceQueue.MaxActive).Select(_ => queue.RunAsync(_ => inactivePg.Task, default)),
        ];

        Task other = queue.RunAsync(static _ => Task.FromResult(false), default);
        if (haveTurnsEnded)
        {
            await other.WaitAsync(Hang.Limit);
        }

        Assert.Equal(haveTurnsEnded, other.IsCompleted);
        inactivePg.SetResult(false);
        await Task.WhenAll([.. blocked, other]);
    }

    [Theory]
    [InlineData("logs/old/,tmp/,logs/,a", "", "a,logs/,tmp/")]
    [InlineData("logs/old/,tmp/,logs/,a", "logs/old/1", "logs/,tmp/")]
    [InlineData("logs/old/,tmp/,logs/,a", "m", "tmp/")]
    [InlineData("tmp/,,a", "b", "")]
    [InlineData("\U0001F600,\uFF5E", "", "\uFF5E,\U0001F600")]
    public void Prefixes_are_listed_in_order_and_without_overlap(string prefixes, string afterKey, string expected)
    {
        List<string> listed = [];
        string? next = PrefixSelector.FindNext(prefixes.Split(','), afterKey, finished: null);
        while (next is not null)
        {
            listed.Add(next);
            next = PrefixSelector.FindNext(prefixes.Split(','), afterKey, finished: next);
        }

        Assert.Equal(expected.Split(','), listed);
    }

    [Fact]
    public void A_cursor_that_cannot_hold_all_positions_keeps_those_that_save_the_most_work()
    {
        IEnumerable<BucketPosition> positions = Enumerable
            .Range(1, 10)
            .Select(static slices => new BucketPosition { After = new string('k', 1024), Slices = slices });

        MaintenanceCursor cursor = MaintenancePass.CreateCursor(positions);

        Assert.Equal([10, 9, 8], cursor.Buckets.Select(static position => position.Slices));
    }

    [Fact]
    public void The_cursor_stays_before_a_key_that_may_have_more_versions()
    {
        Assert.Equal("a", LifecycleJob.FindLastFinishedKey([new("a", null), new("b", null), new("b", null)]));
        Assert.Null(LifecycleJob.FindLastFinishedKey([new("b", null), new("b", null)]));
    }

    /// <summary>Fires every timer after the same time, whatever its own is.</summary>
    private sealed class FixedTimers(TimeSpan delay) : TimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            base.CreateTimer(callback, state, delay, period);
    }
}

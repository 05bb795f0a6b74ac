using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>Continuations that run on a loop may block or run for any length of time.</summary>
public sealed class InlineContinuationRunnerTests
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;
    private readonly ManualClock _clock = new();
    private EventLoop _loop;

    public InlineContinuationRunnerTests() => _loop = new("test-continuations", device: null, _clock);

    [Fact]
    public async Task Fast_continuations_run_in_order_on_the_loop_thread()
    {
        List<int> seen = [];
        await RunAsync(
            Enumerable
                .Range(0, 100)
                .Select(i => new Action(() => seen.Add(_loop.IsCurrent && EventLoop.IsRunningContinuation ? i : -1)))
        );
        Assert.Equal(Enumerable.Range(0, 100), seen);
    }

    [Fact]
    public async Task A_loop_keeps_running_while_a_continuation_blocks()
    {
        _loop = new("test-continuations"); // With the real watch.
        using ManualResetEventSlim resume = new();
        Task continuation = await StartAsync(() => Assert.True(resume.Wait(WaitTimeout)));
        TaskCompletionSource worked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _loop.Queue(new DelegateLoopWork(worked.SetResult));
        await worked.Task.WaitAsync(WaitTimeout, TestContext.Current.CancellationToken);
        Assert.False(continuation.IsCompleted);
        resume.Set();
        await continuation;
        await RunAsync([static () => { }]);
    }

    [Fact]
    public async Task A_continuation_can_wait_for_the_next_one()
    {
        _loop = new("test-continuations"); // With the real watch.
        using ManualResetEventSlim next = new();
        await RunAsync([() => Assert.True(next.Wait(WaitTimeout)), next.Set]);
    }

    /// <summary>
    /// An example is an application's main code, which continues on the loop after its first await and then blocks on
    /// the tasks it started.
    /// </summary>
    [Fact]
    public async Task A_single_blocked_continuation_does_not_move_others_to_the_thread_pool()
    {
        using ManualResetEventSlim resume = new();
        Task continuation = await StartAsync(() => Assert.True(resume.Wait(WaitTimeout)));
        DetectBlockedThread();
        await RunAsync([static () => Assert.True(EventLoop.IsRunningContinuation)]);
        resume.Set();
        await continuation;
    }

    [Fact]
    public async Task Continuations_that_block_often_move_to_the_thread_pool()
    {
        for (int i = 0; i < 2; i++)
        {
            using ManualResetEventSlim resume = new();
            Task continuation = await StartAsync(() => Assert.True(resume.Wait(WaitTimeout)));
            DetectBlockedThread();
            resume.Set();
            await continuation;
        }

        await RunAsync([static () => Assert.True(Thread.CurrentThread.IsThreadPoolThread)]);
    }

    [Fact]
    public async Task Slow_continuations_move_to_the_thread_pool()
    {
        int inPool = 0;
        for (int i = 0; i < 20; i++)
        {
            await RunAsync([
                () =>
                {
                    inPool += Thread.CurrentThread.IsThreadPoolThread ? 1 : 0;
                    _clock.Advance(TimeSpan.FromMicroseconds(100));
                },
            ]);
        }

        Assert.InRange(inPool, 1, 10);
    }

    [Fact]
    public async Task Sends_are_deferred_until_they_are_ready_or_their_deadline_passes()
    {
        FakeDeferredSends willing = new(after: 1),
            unwilling = new(after: int.MaxValue);
        await RunAsync([() => Assert.True(_loop.TryDeferSends(willing) && _loop.TryDeferSends(unwilling))]);
        await willing.Sent.WaitAsync(WaitTimeout, TestContext.Current.CancellationToken);
        Assert.False(unwilling.Sent.IsCompleted);
        _clock.Advance(TimeSpan.FromMilliseconds(2 * InlineContinuationRunner.MaxDeferMs));
        await unwilling.Sent.WaitAsync(WaitTimeout, TestContext.Current.CancellationToken);
        Assert.False(_loop.TryDeferSends(willing)); // The loop may be sleeping.
    }

    [Fact]
    public async Task A_continuation_can_wait_for_its_own_sends()
    {
        FakeDeferredSends sends = new(after: int.MaxValue);
        Task continuation = await StartAsync(
            () => Assert.True(sends.Sent.Wait(WaitTimeout)),
            first: () => Assert.True(_loop.TryDeferSends(sends))
        );
        _clock.Advance(TimeSpan.FromMilliseconds(2 * InlineContinuationRunner.MaxDeferMs));
        DetectBlockedThread();
        await continuation;
    }

    /// <summary>The watch replaces the loop's thread when it finds the same continuation running three times.</summary>
    private void DetectBlockedThread()
    {
        for (int i = 0; i < 3; i++)
        {
            _loop.CheckForStalledContinuation();
        }
    }

    /// <summary>Completes when the continuation has started, with the task of its completion.</summary>
    private async Task<Task> StartAsync(Action blocking, Action? first = null)
    {
        TaskCompletionSource started = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task continuation = RunAsync([
            () =>
            {
                first?.Invoke();
                started.SetResult();
                blocking();
            },
        ]);
        await await Task.WhenAny(started.Task, continuation);
        return continuation;
    }

    /// <summary>Runs these continuations on the loop at the end of one iteration.</summary>
    private async Task RunAsync(IEnumerable<Action> continuations)
    {
        List<Task> tasks = [];
        TaskCompletionSource queued = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _loop.Queue(
            new DelegateLoopWork(() =>
            {
                foreach (Action continuation in continuations)
                {
                    Task task = new(continuation);
                    tasks.Add(task);
                    EventLoop.RunInline(new DelegateLoopWork(() => task.RunSynchronously(TaskScheduler.Default)));
                }

                queued.SetResult();
            })
        );
        await queued.Task.WaitAsync(WaitTimeout, TestContext.Current.CancellationToken);
        await Task.WhenAll(tasks).WaitAsync(WaitTimeout, TestContext.Current.CancellationToken);
    }

    private sealed class ManualClock : TimeProvider
    {
        private long _timestamp;

        public void Advance(TimeSpan time) =>
            Interlocked.Add(ref _timestamp, (long)(time.TotalSeconds * TimestampFrequency));

        public override long GetTimestamp() => Interlocked.Read(ref _timestamp);
    }

    /// <param name="after">The number of calls after which it is ready to send.</param>
    private sealed class FakeDeferredSends(int after) : IDeferredSender
    {
        private readonly TaskCompletionSource _sent = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private int _attempts;

        public Task Sent => _sent.Task;

        public bool TrySend(bool isDue)
        {
            bool sends = isDue || ++_attempts > after;
            return sends && _sent.TrySetResult();
        }
    }
}

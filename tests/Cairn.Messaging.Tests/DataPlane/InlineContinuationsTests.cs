using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>The continuations that a loop runs may do what they like.</summary>
public sealed class InlineContinuationsTests
{
    private static readonly TimeSpan Patience = Hang.Limit;
    private readonly ManualClock _clock = new();
    private EventLoop _loop;

    public InlineContinuationsTests() => _loop = new("test-continuations", device: null, _clock);

    [Fact]
    public async Task Quick_continuations_run_in_the_loops_thread_in_order()
    {
        List<int> seen = [];
        await RunAsync(Enumerable.Range(0, 100).Select(
            i => new Action(() => seen.Add(_loop.IsCurrent && EventLoop.IsRunningContinuation ? i : -1))));
        Assert.Equal(Enumerable.Range(0, 100), seen);
    }

    [Fact]
    public async Task A_loop_goes_on_while_a_continuation_blocks()
    {
        _loop = new("test-continuations"); // With the real watch.
        using ManualResetEventSlim goOn = new();
        Task continuation = await StartAsync(() => Assert.True(goOn.Wait(Patience)));
        TaskCompletionSource worked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _loop.Queue(new TurnWork(worked.SetResult));
        await worked.Task.WaitAsync(Patience, TestContext.Current.CancellationToken);
        Assert.False(continuation.IsCompleted);
        goOn.Set();
        await continuation;
        await RunAsync([static () => { }]);
    }

    [Fact]
    public async Task A_continuation_may_wait_for_the_next()
    {
        _loop = new("test-continuations"); // With the real watch.
        using ManualResetEventSlim next = new();
        await RunAsync([() => Assert.True(next.Wait(Patience)), next.Set]);
    }

    /// <summary>
    /// A program's main code, for one, which goes on where it awaited something first, and there waits for the others it started.
    /// </summary>
    [Fact]
    public async Task One_continuation_that_stays_sends_no_others_to_the_pool()
    {
        using ManualResetEventSlim goOn = new();
        Task continuation = await StartAsync(() => Assert.True(goOn.Wait(Patience)));
        DetectBlockedThread();
        await RunAsync([static () => Assert.True(EventLoop.IsRunningContinuation)]);
        goOn.Set();
        await continuation;
    }

    [Fact]
    public async Task Continuations_that_block_often_go_to_the_pool()
    {
        for (int i = 0; i < 2; i++)
        {
            using ManualResetEventSlim resume = new();
            Task continuation = await StartAsync(() => Assert.True(resume.Wait(Patience)));
            DetectBlockedThread();
            resume.Set();
            await continuation;
        }

        await RunAsync([static () => Assert.True(Thread.CurrentThread.IsThreadPoolThread)]);
    }

    [Fact]
    public async Task Slow_continuations_go_to_the_pool()
    {
        int inPool = 0;
        for (int i = 0; i < 20; i++)
        {
            await RunAsync([() =>
            {
                inPool += Thread.CurrentThread.IsThreadPoolThread ? 1 : 0;
                _clock.Advance(TimeSpan.FromMicroseconds(100));
            }]);
        }

        Assert.InRange(inPool, 1, 10);
    }

    [Fact]
    public async Task Sends_are_held_until_they_want_to_leave_or_are_due()
    {
        HeldSends willing = new(after: 1), unwilling = new(after: int.MaxValue);
        await RunAsync([() => Assert.True(_loop.TryHold(willing) && _loop.TryHold(unwilling))]);
        await willing.Sent.WaitAsync(Patience, TestContext.Current.CancellationToken);
        Assert.False(unwilling.Sent.IsCompleted);
        _clock.Advance(TimeSpan.FromMilliseconds(2 * InlineContinuations.HoldMaxMs));
        await unwilling.Sent.WaitAsync(Patience, TestContext.Current.CancellationToken);
        Assert.False(_loop.TryHold(willing)); // It may sleep.
    }

    [Fact]
    public async Task A_continuation_may_wait_for_what_it_sends()
    {
        HeldSends sends = new(after: int.MaxValue);
        Task continuation = await StartAsync(() => Assert.True(sends.Sent.Wait(Patience)), first: () => Assert.True(_loop.TryHold(sends)));
        _clock.Advance(TimeSpan.FromMilliseconds(2 * InlineContinuations.HoldMaxMs));
        DetectBlockedThread();
        await continuation;
    }

    /// <summary>The watch replaces the loop's thread when it finds the same continuation running three times.</summary>
    private void DetectBlockedThread()
    {
        for (int i = 0; i < 3; i++)
        {
            _loop.CheckContinuations();
        }
    }

    /// <summary>Completes when the continuation has started, with the task of its completion.</summary>
    private async Task<Task> StartAsync(Action blocking, Action? first = null)
    {
        TaskCompletionSource started = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task continuation = RunAsync([() =>
        {
            first?.Invoke();
            started.SetResult();
            blocking();
        }]);
        await await Task.WhenAny(started.Task, continuation);
        return continuation;
    }

    /// <summary>Has the loop run these at the end of one turn.</summary>
    private async Task RunAsync(IEnumerable<Action> continuations)
    {
        List<Task> tasks = [];
        TaskCompletionSource hosted = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _loop.Queue(new TurnWork(() =>
        {
            foreach (Action continuation in continuations)
            {
                Task task = new(continuation);
                tasks.Add(task);
                EventLoop.RunInline(new TurnWork(() => task.RunSynchronously(TaskScheduler.Default)));
            }

            hosted.SetResult();
        }));
        await hosted.Task.WaitAsync(Patience, TestContext.Current.CancellationToken);
        await Task.WhenAll(tasks).WaitAsync(Patience, TestContext.Current.CancellationToken);
    }

    private sealed class ManualClock : TimeProvider
    {
        private long _timestamp;

        public void Advance(TimeSpan time) => Interlocked.Add(ref _timestamp, (long)(time.TotalSeconds * TimestampFrequency));

        public override long GetTimestamp() => Interlocked.Read(ref _timestamp);
    }

    /// <param name="after">How often it is asked before it wants to send.</param>
    private sealed class HeldSends(int after) : IHeldSends
    {
        private readonly TaskCompletionSource _sent = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private int _asked;

        public Task Sent => _sent.Task;

        public bool TrySend(bool isDue)
        {
            bool sends = isDue || ++_asked > after;
            return sends && _sent.TrySetResult();
        }
    }
}

using System.Diagnostics;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>The continuations that a loop runs may do what they like.</summary>
public sealed class InlineContinuationsTests
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);
    private EventLoop _loop = new("test-continuations");

    [Fact]
    public async Task Quick_continuations_run_in_the_loops_thread_in_order()
    {
        // On a machine that lets the thread stand still meanwhile others take the rest: then it is not for quick ones that they do.
        List<int> seen;
        do
        {
            seen = [];
            await RunAsync(Enumerable.Range(0, 100).Select(
                i => new Action(() => seen.Add(_loop.IsCurrent && EventLoop.IsRunningContinuation ? i : -1))));
        }
        while (seen.Contains(-1));

        Assert.Equal(Enumerable.Range(0, 100), seen);
    }

    [Fact]
    public async Task A_loop_goes_on_while_a_continuation_blocks()
    {
        using ManualResetEventSlim goOn = new();
        Task continuation = RunAsync([() => Assert.True(goOn.Wait(Patience))]);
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
        using ManualResetEventSlim next = new();
        await RunAsync([() => Assert.True(next.Wait(Patience)), next.Set]);
    }

    /// <summary>
    /// A program's main code, for one, which goes on where it awaited something first, and there waits for the others it started.
    /// </summary>
    [Fact]
    public async Task One_continuation_that_stays_sends_no_others_to_the_pool()
    {
        // If the machine lets the loop's thread stand still, that is a second one that stays. Then a new loop is tried.
        for (int attempt = 1; !await IsHostedBesideOneThatStaysAsync(); attempt++)
        {
            Assert.True(attempt < 5);
            _loop = new("test-continuations");
        }
    }

    private async Task<bool> IsHostedBesideOneThatStaysAsync()
    {
        using ManualResetEventSlim goOn = new();
        TaskCompletionSource stays = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task continuation = RunAsync([() =>
        {
            stays.SetResult();
            Assert.True(goOn.Wait(Patience));
        }]);
        await stays.Task.WaitAsync(Patience, TestContext.Current.CancellationToken); // Those of its own turn do go to the pool.
        bool isHosted = false;
        await RunAsync([() => isHosted = EventLoop.IsRunningContinuation]);
        goOn.Set();
        await continuation;
        return isHosted;
    }

    [Fact]
    public async Task Continuations_that_block_often_go_to_the_pool()
    {
        using ManualResetEventSlim never = new();
        bool isInPool = false;
        for (int i = 0; i < 100 && !isInPool; i++)
        {
            await RunAsync([() => isInPool = !never.Wait(50) && Thread.CurrentThread.IsThreadPoolThread]);
        }

        Assert.True(isInPool);
    }

    [Fact]
    public async Task Slow_continuations_go_to_the_pool()
    {
        int inPool = 0;
        while (inPool == 0)
        {
            await RunAsync([() =>
            {
                inPool += Thread.CurrentThread.IsThreadPoolThread ? 1 : 0;
                long began = Stopwatch.GetTimestamp();
                while (Stopwatch.GetElapsedTime(began).TotalMicroseconds < 100)
                {
                }
            }]);
        }
    }

    [Fact]
    public async Task Sends_are_held_until_they_want_to_leave_or_are_due()
    {
        HeldSends willing = null!, unwilling = null!;
        await UntilAsync(() => _loop.TryHold(willing = new(after: 1)) && _loop.TryHold(unwilling = new(after: int.MaxValue)));
        await Task.WhenAll(willing.Sent, unwilling.Sent).WaitAsync(Patience, TestContext.Current.CancellationToken);
        Assert.False(_loop.TryHold(willing)); // It may sleep.
    }

    [Fact]
    public async Task A_continuation_may_wait_for_what_it_sends()
    {
        await UntilAsync(() =>
        {
            HeldSends sends = new(after: int.MaxValue);
            bool isHeld = _loop.TryHold(sends);
            Assert.True(!isHeld || sends.Sent.Wait(Patience));
            return isHeld;
        });
    }

    /// <summary>Runs a continuation until it could hold its sends. One whose thread stands still loses the loop, and holds none.</summary>
    private async Task UntilAsync(Func<bool> holds)
    {
        using CancellationTokenSource limit = new(Patience);
        bool isHeld = false;
        while (!isHeld)
        {
            limit.Token.ThrowIfCancellationRequested();
            await RunAsync([() => isHeld = holds()]);
        }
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

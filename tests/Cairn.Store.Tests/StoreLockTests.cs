using Cairn.Store.Engine;

namespace Cairn.Store.Tests;

/// <summary>The store's lock passes to a waiter instead of back to the thread that has just released it.</summary>
public sealed class StoreLockTests
{
    [Fact]
    public async Task A_waiter_gets_the_lock_before_a_yielding_thread_reacquires_it()
    {
        var gate = new StoreLock();
        int entered = 0;
        for (int i = 1; i <= 200; i++)
        {
            Task waiting;
            lock (gate)
            {
                waiting = Task.Run(() =>
                {
                    using (gate.Enter())
                    {
                        entered++;
                    }
                });
                SpinWait.SpinUntil(() => gate.HasWaiters);
            }

            gate.YieldToWaiters();
            lock (gate)
            {
                Assert.Equal(i, entered);
            }

            await waiting;
        }
    }

    [Fact]
    public void Yielding_returns_immediately_if_there_are_no_waiters()
    {
        var gate = new StoreLock();
        using (gate.Enter())
        {
            Assert.False(gate.HasWaiters);
        }

        gate.YieldToWaiters();
    }
}

namespace Cairn.Store.Engine;

/// <summary>
/// The store's lock, which gives priority to client I/O. Threads that clients are waiting for acquire it with
/// <see cref="Enter"/>. Background work uses <c>lock</c>, and yields to waiters between repeated acquisitions.
/// </summary>
internal sealed class StoreLock
{
    /// <summary>The total number of times that a thread found the lock held.</summary>
    private long _contended;

    /// <summary>How many of those threads have since acquired the lock. Guarded by the lock.</summary>
    private long _admitted;

    /// <summary>Whether any thread is waiting in <see cref="Enter"/>.</summary>
    public bool HasWaiters => Volatile.Read(ref _admitted) < Volatile.Read(ref _contended);

    /// <summary>Acquires the lock until the result is disposed.</summary>
    public Scope Enter()
    {
        if (!Monitor.TryEnter(this))
        {
            Interlocked.Increment(ref _contended);
            Monitor.Enter(this);
            Volatile.Write(ref _admitted, _admitted + 1);
        }

        return new Scope(this);
    }

    /// <summary>
    /// Lets one waiter acquire the lock first. .NET monitors favor a running thread, that is, the one that has just
    /// released the lock: without this, writes waited 10 ms for the destager twice a second. Checkpoints use time
    /// slices instead, because under constant write load this method would prolong them so much that the next startup
    /// would have far more WAL to replay.
    /// </summary>
    public void YieldToWaiters()
    {
        long admitted = Volatile.Read(ref _admitted);
        while (HasWaiters && Volatile.Read(ref _admitted) == admitted)
        {
            Thread.Yield();
        }
    }

    /// <summary>
    /// Runs an action with the lock released, and then reacquires the lock. A caller that does not hold the lock, as
    /// during startup, just runs the action.
    /// </summary>
    public void RunUnlocked(Action action)
    {
        if (!Monitor.IsEntered(this))
        {
            action();
            return;
        }

        Monitor.Exit(this);
        try
        {
            action();
        }
        finally
        {
            // The scope is not needed, because the caller's own scope or lock statement releases the lock.
            _ = Enter();
        }
    }

    public readonly ref struct Scope(StoreLock gate)
    {
        public void Dispose() => Monitor.Exit(gate);
    }
}

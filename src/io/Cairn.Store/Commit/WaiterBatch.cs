using System.Collections.Concurrent;

namespace Cairn.Store.Commit;

/// <summary>
/// Notifies the waiters of a commit sequentially on one thread pool thread. A work item per waiter would cost more than
/// the transactions themselves.
/// </summary>
internal sealed class WaiterBatch : IThreadPoolWorkItem
{
    /// <summary>After this many milliseconds, a thread checks whether the pool has other work.</summary>
    private const long MaxRunMs = 30;

    private static readonly ConcurrentQueue<WaiterBatch> Free = new();
    private readonly List<CommitWaiter> _waiters = [];
    private Func<WaiterBatch, WaiterBatch?>? _onNotified;

    /// <param name="onNotified">
    /// Called after all waiters have been notified. It may return another batch for the same thread to notify.
    /// </param>
    /// <param name="round">The notification round that the waiters belong to.</param>
    public static WaiterBatch Rent(Func<WaiterBatch, WaiterBatch?> onNotified, long round)
    {
        WaiterBatch batch = Free.TryDequeue(out WaiterBatch? free) ? free : new WaiterBatch();
        batch._onNotified = onNotified;
        batch.Round = round;
        return batch;
    }

    /// <summary>The notification round that the waiters belong to.</summary>
    public long Round { get; private set; }

    public int Count => _waiters.Count;

    public void Add(CommitWaiter waiter) => _waiters.Add(waiter);

    /// <summary>Queues the batch to the thread pool. The caller must not use this object afterwards.</summary>
    public void QueueToThreadPool() => ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);

    void IThreadPoolWorkItem.Execute()
    {
        long deadline = Environment.TickCount64 + MaxRunMs;
        WaiterBatch? next = Notify();
        while (next is not null && Environment.TickCount64 < deadline)
        {
            next = next.Notify();
        }

        next?.QueueToThreadPool();
    }

    /// <summary>Runs the continuations of the waiters, and returns this object to its pool.</summary>
    /// <returns>The batch that this thread should notify next, or null if there is none.</returns>
    private WaiterBatch? Notify()
    {
        foreach (CommitWaiter waiter in _waiters)
        {
            waiter.OnCommitted(pg: default, token: 0);
        }

        WaiterBatch? next = _onNotified!(this);

        _waiters.Clear();
        Free.Enqueue(this);
        return next;
    }
}

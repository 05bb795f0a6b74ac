using System.Collections.Concurrent;

namespace Cairn.Store.Commit;

/// <summary>
/// Tells those who await the transactions of a commit, one after the other in one thread of the pool. To give each of them a thread would
/// cost more than their transactions.
/// </summary>
internal sealed class WaiterBatch : IThreadPoolWorkItem
{
    /// <summary>After this many milliseconds, a thread checks whether the pool has other work.</summary>
    private const long RunMsMax = 30;

    private static readonly ConcurrentQueue<WaiterBatch> Free = new();
    private readonly List<CommitWaiter> _waiters = [];
    private Func<WaiterBatch, WaiterBatch?>? _told;

    /// <param name="told">Called when all were told. It may return those to be told next, by the same thread.</param>
    /// <param name="round">The round of the commit queue that these belong to.</param>
    public static WaiterBatch Rent(Func<WaiterBatch, WaiterBatch?> told, long round)
    {
        WaiterBatch batch = Free.TryDequeue(out WaiterBatch? free) ? free : new WaiterBatch();
        batch._told = told;
        batch.Round = round;
        return batch;
    }

    /// <summary>The round in which the commit queue counts them.</summary>
    public long Round { get; private set; }

    public int Count => _waiters.Count;

    public void Add(CommitWaiter waiter) => _waiters.Add(waiter);

    /// <summary>Has a thread of the pool tell them. The caller must not use this object any more.</summary>
    public void Queue() => ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);

    void IThreadPoolWorkItem.Execute()
    {
        long end = Environment.TickCount64 + RunMsMax;
        WaiterBatch? next = Tell();
        while (next is not null && Environment.TickCount64 < end)
        {
            next = next.Tell();
        }

        next?.Queue();
    }

    private WaiterBatch? Tell()
    {
        foreach (CommitWaiter waiter in _waiters)
        {
            waiter.Committed(default, 0);
        }

        WaiterBatch? next = _told!(this);
        _waiters.Clear();
        Free.Enqueue(this);
        return next;
    }
}

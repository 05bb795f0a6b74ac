using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>A group of transactions that become durable together, and the WAL batch that contains them.</summary>
internal sealed class CommitBatch : IDisposable
{
    public List<PendingTransaction> Transactions { get; } = [];

    public WalBatchBuffer Buffer { get; } = new();

    public int Count => Transactions.Count;

    /// <summary>The number of bytes of bulk data not yet written. The caller holds the commit queue's lock.</summary>
    public int UnwrittenBulkBytes => Transactions.Sum(static t => t.IsBulkWritten ? 0 : t.BulkBytes);

    /// <summary>Whether any transaction has bulk data, which is written to a segment.</summary>
    public bool HasBulk { get; private set; }

    /// <summary>
    /// The number of submitters that await their transaction. The others have a sink that is called synchronously.
    /// </summary>
    public int WaiterCount { get; private set; }

    public void Add(PendingTransaction transaction)
    {
        if (!transaction.Bulk.IsEmpty)
        {
            HasBulk = true;
        }

        if (transaction.Sink is CommitWaiter)
        {
            WaiterCount++;
        }

        transaction.CopyTo(Buffer);
        Transactions.Add(transaction);
    }

    /// <summary>
    /// Notifies the submitters that their transactions are durable. An ordinary sink (a callback) is called on this
    /// thread. Sinks that are a <c>CommitWaiter</c> are grouped, and all groups but the last go to the thread pool.
    /// </summary>
    /// <param name="onNotified">Called after a group has been notified. It may return another group to notify.</param>
    /// <returns>The last group of waiters, which the caller must still notify, or null if there are none.</returns>
    public WaiterBatch? NotifyCommitted(Func<WaiterBatch, WaiterBatch?> onNotified, long round)
    {
        WaiterBatch? openGroup = null;
        foreach (PendingTransaction transaction in Transactions)
        {
            if (transaction.Sink is not CommitWaiter waiter)
            {
                transaction.Sink.OnCommitted(transaction.Pg, transaction.Token);
                continue;
            }

            // A full group is handed to the thread pool, and this waiter starts a new one.
            if (openGroup is null || openGroup.Count == NotificationRound.MaxWaitersPerThread)
            {
                openGroup?.QueueToThreadPool();
                openGroup = WaiterBatch.Rent(onNotified, round);
            }

            openGroup.Add(waiter);
        }

        return openGroup;
    }

    public void Clear()
    {
        Transactions.Clear();
        Buffer.Clear();
        HasBulk = false;
        WaiterCount = 0;
    }

    public void Dispose() => Buffer.Dispose();
}

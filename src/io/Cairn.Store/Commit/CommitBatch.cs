using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>Transactions that become durable together, and the batch of the WAL that they are written in.</summary>
internal sealed class CommitBatch : IDisposable
{
    public List<PendingTransaction> Transactions { get; } = [];

    public BatchBuffer Buffer { get; } = new();

    public int Count => Transactions.Count;

    /// <summary>How much of their large data is not written yet. The caller holds the commit queue's lock.</summary>
    public int AwaitedBytes => Transactions.Sum(static t => t.BulkIsWritten ? 0 : t.BulkBytes);

    /// <summary>Whether any transaction has large data, which goes to a segment.</summary>
    public bool HasBulk { get; private set; }

    /// <summary>How many submitters await their transaction. The others have a sink that is told at once.</summary>
    public int WaiterCount { get; private set; }

    public void Add(PendingTransaction transaction)
    {
        HasBulk |= !transaction.Bulk.IsEmpty;
        WaiterCount += transaction.Sink is CommitWaiter ? 1 : 0;
        transaction.CopyTo(Buffer);
        Transactions.Add(transaction);
    }

    /// <summary>Tells the submitters that their transactions are durable.</summary>
    /// <param name="told">See <see cref="WaiterBatch.Rent"/>.</param>
    /// <returns>The last waiters, which have not been told yet; null if there are none.</returns>
    public WaiterBatch? Tell(Func<WaiterBatch, WaiterBatch?> told, long round)
    {
        WaiterBatch? waiters = null;
        foreach (PendingTransaction transaction in Transactions)
        {
            if (transaction.Sink is not CommitWaiter waiter)
            {
                transaction.Sink.Committed(transaction.Pg, transaction.Token);
                continue;
            }

            if (waiters is null || waiters.Count == TellingRound.WaitersTogether)
            {
                waiters?.Queue();
                waiters = WaiterBatch.Rent(told, round);
            }

            waiters.Add(waiter);
        }

        return waiters;
    }

    public void Clear()
    {
        Transactions.Clear();
        Buffer.Clear();
        (HasBulk, WaiterCount) = (false, 0);
    }

    public void Dispose() => Buffer.Dispose();
}

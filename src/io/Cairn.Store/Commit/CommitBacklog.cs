namespace Cairn.Store.Commit;

/// <summary>The transactions that are waiting to be written, in order. Guarded by the commit queue's lock.</summary>
/// <param name="maxBatchBytes">The size limit for a batch of more than one transaction.</param>
/// <param name="maxUnwrittenBulkBytes">The maximum amount of unwritten bulk data in a batch.</param>
internal sealed class CommitBacklog(int maxBatchBytes, int maxUnwrittenBulkBytes) : IDisposable
{
    /// <summary>
    /// Transactions that cannot join the next batch, because it is full or their bulk data has not been written yet.
    /// Later transactions queue after them.
    /// </summary>
    private readonly Queue<PendingTransaction> _overflow = [];

    /// <summary>The batch that submitters fill.</summary>
    public CommitBatch Next { get; private set; } = new();

    public int Count => Next.Count + _overflow.Count;

    public bool HasOverflow => _overflow.Count > 0;

    public IEnumerable<PendingTransaction> All => Next.Transactions.Concat(_overflow);

    public void Add(PendingTransaction transaction)
    {
        // A transaction must not overtake the older ones in the overflow queue.
        if (!HasOverflow && CanJoinNextBatch(transaction))
        {
            Next.Add(transaction);
        }
        else
        {
            _overflow.Enqueue(transaction);
        }
    }

    /// <summary>Moves as many queued transactions into the next batch as are ready and fit.</summary>
    /// <returns>Whether the batch has any transaction.</returns>
    public bool TryFillNextBatch()
    {
        while (_overflow.TryPeek(out PendingTransaction? oldest) && CanJoinNextBatch(oldest))
        {
            Next.Add(oldest);
            _overflow.Dequeue();
        }

        return Next.Count > 0;
    }

    /// <summary>Returns the next batch, and replaces it with an empty one.</summary>
    public CommitBatch SwapNextBatch(CommitBatch empty)
    {
        CommitBatch full = Next;
        Next = empty;
        return full;
    }

    public void Dispose() => Next.Dispose();

    private bool CanJoinNextBatch(PendingTransaction transaction)
    {
        bool isBulkReady =
            transaction.IsBulkWritten || Next.UnwrittenBulkBytes + transaction.BulkBytes <= maxUnwrittenBulkBytes;
        if (!isBulkReady)
        {
            return false;
        }

        // An empty batch accepts a transaction of any size.
        if (Next.Count == 0)
        {
            return true;
        }

        int batchBytes = Next.Buffer.Length + transaction.RecordBytes + transaction.BlockBytes;
        return batchBytes < maxBatchBytes;
    }
}

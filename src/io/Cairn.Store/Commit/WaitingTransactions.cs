using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>The transactions that are not being written yet, in their order. The commit queue's lock guards them.</summary>
/// <param name="batchBytesMax">A batch with more than one transaction is smaller than this.</param>
/// <param name="bulkAwaitedMax">The most large data of a batch that may still be unwritten.</param>
internal sealed class WaitingTransactions(int batchBytesMax, int bulkAwaitedMax) : IDisposable
{
    /// <summary>
    /// Transactions that can't be in the next batch: it has no room for them, or their large data is not written yet. Those submitted later
    /// wait behind them.
    /// </summary>
    private readonly Queue<PendingTransaction> _behind = [];

    /// <summary>The batch that submitters fill.</summary>
    public CommitBatch Next { get; private set; } = new();

    public int Count => Next.Count + _behind.Count;

    public bool HasMoreThanNext => _behind.Count > 0;

    public IEnumerable<PendingTransaction> All => Next.Transactions.Concat(_behind);

    public void Add(PendingTransaction transaction)
    {
        if (_behind.Count > 0 || !TryAdd(transaction))
        {
            _behind.Enqueue(transaction);
        }
    }

    /// <summary>Moves as many queued transactions into the next batch as are ready and fit.</summary>
    /// <returns>Whether the batch has any transaction.</returns>
    public bool TryFill()
    {
        while (_behind.TryPeek(out PendingTransaction? first) && TryAdd(first))
        {
            _behind.Dequeue();
        }

        return Next.Count > 0;
    }

    /// <summary>Returns the next batch, and replaces it with an empty one.</summary>
    public CommitBatch Exchange(CommitBatch empty)
    {
        CommitBatch full = Next;
        Next = empty;
        return full;
    }

    public void Dispose() => Next.Dispose();

    private bool TryAdd(PendingTransaction transaction)
    {
        BatchBuffer buffer = Next.Buffer;
        bool isReady = transaction.BulkIsWritten || Next.AwaitedBytes + transaction.BulkBytes <= bulkAwaitedMax;
        bool hasRoom = Next.Count == 0 || buffer.Length + transaction.RecordBytes + transaction.BlockBytes < batchBytesMax;
        if (isReady && hasRoom)
        {
            Next.Add(transaction);
        }

        return isReady && hasRoom;
    }
}

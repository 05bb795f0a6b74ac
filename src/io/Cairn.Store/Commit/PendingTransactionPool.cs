using Cairn.Store.Devices;

namespace Cairn.Store.Commit;

/// <summary>A thread-safe pool of pending transaction objects.</summary>
internal sealed class PendingTransactionPool(AlignedBufferPool buffers)
{
    private const int MaxPooled = 256;
    private readonly Lock _lock = new();
    private readonly Stack<PendingTransaction> _free = [];

    public PendingTransaction Rent()
    {
        lock (_lock)
        {
            if (_free.TryPop(out PendingTransaction? pending))
            {
                return pending;
            }
        }

        return new PendingTransaction();
    }

    public void Return(PendingTransaction pending)
    {
        pending.Clear(buffers);
        lock (_lock)
        {
            AddToFreeList(pending);
        }
    }

    /// <summary>Returns all transactions of a batch to the pool, and clears the list.</summary>
    public void Return(List<PendingTransaction> batch)
    {
        foreach (PendingTransaction pending in batch)
        {
            pending.Clear(buffers);
        }

        lock (_lock)
        {
            foreach (PendingTransaction pending in batch)
            {
                AddToFreeList(pending);
            }
        }

        batch.Clear();
    }

    private void AddToFreeList(PendingTransaction pending)
    {
        if (_free.Count < MaxPooled)
        {
            _free.Push(pending);
        }
    }
}

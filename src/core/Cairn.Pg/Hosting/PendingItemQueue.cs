namespace Cairn.Pg.Hosting;

/// <summary>
/// A message or operation that is to be delivered to a PG. The shell implements this interface and stores whatever it
/// needs to resume delivery.
/// </summary>
public interface IPendingItem
{
    /// <summary>The number of bytes of data that the item holds in memory.</summary>
    int Bytes { get; }

    /// <summary>
    /// Whether the sender resends the item if it gets no reply. If so, the item may be dropped when the queue is full.
    /// </summary>
    bool IsRetransmitted { get; }
}

/// <summary>
/// Queues messages and operations that cannot be delivered yet, because they need a map that this OSD does not have or
/// their PG is still being created.
/// </summary>
internal sealed class PendingItemQueue
{
    // Peers resend unacknowledged messages every second. Without this cap an OSD that gets no maps would run out of
    // memory.
    private const int MaxRetransmitted = 4096;
    private const long MaxRetransmittedBytes = 64 << 20;

    private readonly List<IPendingItem> _waiting = [];
    private int _retransmittedCount;
    private long _retransmittedBytes;

    public IReadOnlyList<IPendingItem> Waiting => _waiting;

    /// <returns>False if the queue is full. The item is then dropped, as if the network had lost it.</returns>
    public bool TryAdd(IPendingItem item)
    {
        if (item.IsRetransmitted)
        {
            if (_retransmittedCount >= MaxRetransmitted || _retransmittedBytes + item.Bytes > MaxRetransmittedBytes)
            {
                return false;
            }

            _retransmittedCount++;
            _retransmittedBytes += item.Bytes;
        }

        _waiting.Add(item);
        return true;
    }

    /// <returns>The removed items, in the order in which they were added.</returns>
    public IReadOnlyList<IPendingItem> RemoveMatching(Predicate<IPendingItem> match)
    {
        IPendingItem[] removed = [.. _waiting.Where(item => match(item))];
        if (removed.Length == 0)
        {
            return removed;
        }

        _waiting.RemoveAll(match);
        foreach (IPendingItem item in removed)
        {
            if (item.IsRetransmitted)
            {
                _retransmittedCount--;
                _retransmittedBytes -= item.Bytes;
            }
        }

        return removed;
    }
}

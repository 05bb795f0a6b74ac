namespace Cairn.Nbd.Serving;

/// <summary>
/// Limits the memory used by requests and their replies, across all connections and devices. A connection that exceeds
/// its share is not read until budget is available. A client gets at most as much as it leaves free, and each of its
/// connections at most as much as the client could still get, so a stalled connection leaves budget for all others. If
/// that is not enough for a single request, the request is charged to a reserve, of which a client also gets at most as
/// much as it leaves free. Thread-safe.
/// </summary>
/// <remarks>The framework's rate limiters cannot derive a client's limit from what is free.</remarks>
/// <param name="maxBytes">The total limit, excluding the reserve.</param>
internal sealed class RequestBudget(long maxBytes)
{
    /// <summary>
    /// The size of the reserve. Even after one client has taken all it can, two others can each send a request of the
    /// maximum size.
    /// </summary>
    public const long MaxReserveBytes = 256 << 20;

    /// <summary>
    /// The most requests per share. More would make no client faster, but would make all others slower.
    /// </summary>
    private const int MaxRequests = 128;

    /// <summary>The memory that a request uses in addition to its data.</summary>
    private const int RequestOverheadBytes = 1024;

    private readonly Lock _lock = new();
    private readonly LinkedList<Waiter> _waiting = [];
    private long _bytes;
    private long _reserveBytes;

    /// <summary>Creates the share of one connection or device.</summary>
    /// <param name="client">
    /// The connection's client, or null for a device. A device may always have one request, because the kernel may need
    /// it to free memory.
    /// </param>
    public Share CreateShare(ClientUsage? client = null) => new(this, client);

    private ValueTask AcquireAsync(Share share, long bytes)
    {
        TaskCompletionSource granted;
        lock (_lock)
        {
            if (TryAcquire(share, bytes))
            {
                return ValueTask.CompletedTask;
            }

            granted = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            _waiting.AddLast(new Waiter(share, bytes, granted));
        }

        return new ValueTask(granted.Task);
    }

    /// <summary>
    /// Releases the memory that one connection's completed requests were charged, and resumes the waiting requests that
    /// now fit. What the connection has taken from the emergency reserve is repaid first.
    /// </summary>
    private void Release(Share share, int requests, long bytes)
    {
        bytes += (long)requests * RequestOverheadBytes;
        List<TaskCompletionSource>? granted;
        lock (_lock)
        {
            long fromReserve = Math.Min(bytes, share.ReserveBytes);

            // Negative amounts refund the request count, the bytes, and the part of those bytes that came from the
            // reserve.
            Charge(share, -requests, -bytes, -fromReserve);
            granted = AcquireForWaiters();
        }

        if (granted is null)
        {
            return;
        }

        foreach (TaskCompletionSource completion in granted)
        {
            completion.SetResult();
        }
    }

    /// <summary>Charges every waiting request that now fits, oldest first. The caller holds the lock.</summary>
    /// <returns>The completion sources of those requests, or null if there are none.</returns>
    private List<TaskCompletionSource>? AcquireForWaiters()
    {
        List<TaskCompletionSource>? granted = null;
        LinkedListNode<Waiter>? node = _waiting.First;
        while (node is not null)
        {
            LinkedListNode<Waiter>? next = node.Next;
            Waiter waiter = node.Value;
            if (TryAcquire(waiter.Share, waiter.Bytes))
            {
                _waiting.Remove(node);
                granted ??= [];
                granted.Add(waiter.Granted);
            }

            node = next;
        }

        return granted;
    }

    /// <summary>Charges one request if it fits in the budget or the reserve. The caller holds the lock.</summary>
    private bool TryAcquire(Share share, long bytes)
    {
        bytes += RequestOverheadBytes;
        if (FitsInBudget(share, bytes))
        {
            Charge(share, requests: 1, bytes, fromReserve: 0);
            return true;
        }

        if (FitsInReserve(share, bytes))
        {
            Charge(share, requests: 1, bytes, fromReserve: bytes);
            return true;
        }

        return false;
    }

    private bool FitsInBudget(Share share, long bytes)
    {
        if (share.Requests >= MaxRequests)
        {
            return false;
        }

        long freeAfter = maxBytes - _bytes - bytes;
        long clientBytesAfter = share.Client.Bytes + bytes;
        long shareBytesAfter = share.Bytes + bytes;
        return shareBytesAfter <= freeAfter - clientBytesAfter;
    }

    private bool FitsInReserve(Share share, long bytes)
    {
        // The reserve is only for a share that would otherwise have no request in progress.
        if (share.Requests != 0)
        {
            return false;
        }

        if (share.IsDevice)
        {
            return true;
        }

        long freeAfter = MaxReserveBytes - _reserveBytes - bytes;
        long clientBytesAfter = share.Client.ReserveBytes + bytes;
        return clientBytesAfter <= freeAfter;
    }

    /// <summary>
    /// Adds to the usage of a share, of its client and of the whole budget. Negative amounts release usage. The caller
    /// holds the lock.
    /// </summary>
    /// <param name="fromReserve">The part of the bytes that is charged to the reserve.</param>
    private void Charge(Share share, int requests, long bytes, long fromReserve)
    {
        share.Requests += requests;
        share.Bytes += bytes;
        share.ReserveBytes += fromReserve;

        share.Client.Bytes += bytes - fromReserve;
        share.Client.ReserveBytes += fromReserve;

        _bytes += bytes - fromReserve;
        _reserveBytes += fromReserve;
    }

    /// <summary>A request that is waiting for budget.</summary>
    private readonly record struct Waiter(Share Share, long Bytes, TaskCompletionSource Granted);

    /// <summary>One connection's or device's share of the budget.</summary>
    internal sealed class Share(RequestBudget budget, ClientUsage? client)
    {
        public ClientUsage Client { get; } = client ?? new ClientUsage();

        public bool IsDevice { get; } = client is null;

        /// <summary>The requests in progress. Guarded by the budget's lock, as are the byte counts.</summary>
        public int Requests { get; set; }

        public long Bytes { get; set; }

        /// <summary>The part of <see cref="Bytes"/> that is charged to the reserve.</summary>
        public long ReserveBytes { get; set; }

        /// <returns>A task that completes when budget has been reserved for the request.</returns>
        public ValueTask AcquireAsync(long bytes) => budget.AcquireAsync(this, bytes);

        /// <summary>Releases the budget of completed requests.</summary>
        public void Release(int requests, long bytes) => budget.Release(this, requests, bytes);
    }
}

namespace Cairn.Nbd.Serving;

/// <summary>
/// Limits the memory used by requests and their replies, across all connections and devices. A connection that exceeds
/// its share is not read until budget is available. A client gets at most as much as it leaves free, and each of its
/// connections at most as much as the client could still get, so a stalled connection leaves budget for all others. If
/// that is not enough for a single request, the request is charged to a reserve, of which a client also gets at most as
/// much as it leaves free. Thread-safe.
/// </summary>
/// <param name="maxBytes">The total limit, excluding the reserve.</param>
internal sealed class RequestBudget(long maxBytes)
{
    /// <summary>
    /// Even after one client has taken all it can, two others can each send a request of the maximum size.
    /// </summary>
    public const long MaxReserveBytes = 256 << 20;

    /// <summary>More concurrent requests make no client faster, but make all others slower.</summary>
    private const int MaxRequests = 128;

    /// <summary>The memory that a request uses in addition to its data.</summary>
    private const int RequestOverheadBytes = 1024;

    private readonly Lock _lock = new();
    private readonly LinkedList<(Share Share, long Bytes, TaskCompletionSource Granted)> _waiting = [];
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
            _waiting.AddLast((share, bytes, granted));
        }

        return new ValueTask(granted.Task);
    }

    private void Release(Share share, int requests, long bytes)
    {
        List<TaskCompletionSource>? granted = null;
        bytes += (long)requests * RequestOverheadBytes;
        lock (_lock)
        {
            long fromReserve = Math.Min(bytes, share.ReserveBytes);
            Charge(share, -requests, -bytes, -fromReserve);
            for (var next = _waiting.First; next is not null; )
            {
                var waiting = next;
                next = next.Next;
                if (TryAcquire(waiting.Value.Share, waiting.Value.Bytes))
                {
                    _waiting.Remove(waiting);
                    (granted ??= []).Add(waiting.Value.Granted);
                }
            }
        }

        granted?.ForEach(static g => g.SetResult());
    }

    private bool TryAcquire(Share share, long bytes)
    {
        bytes += RequestOverheadBytes;
        long free = maxBytes - _bytes - bytes;
        if (share.Requests < MaxRequests && share.Bytes + bytes <= free - (share.Client.Bytes + bytes))
        {
            Charge(share, 1, bytes, fromReserve: 0);
            return true;
        }

        if (
            share.Requests == 0
            && (share.IsDevice || share.Client.ReserveBytes + bytes <= MaxReserveBytes - _reserveBytes - bytes)
        )
        {
            Charge(share, 1, bytes, fromReserve: bytes);
            return true;
        }

        return false;
    }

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

    /// <summary>One connection's or device's share of the budget.</summary>
    internal sealed class Share(RequestBudget budget, ClientUsage? client)
    {
        public ClientUsage Client { get; } = client ?? new ClientUsage();

        public bool IsDevice { get; } = client is null;

        /// <summary>Guarded by the budget's lock, as are the byte counts.</summary>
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

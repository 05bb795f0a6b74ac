namespace Cairn.Nbd.Serving;

/// <summary>
/// Limits the memory used by requests and their replies, across all connections and devices. A connection that exceeds its share is not
/// read until budget is available. Each gets at most as much as it leaves free, so a stalled connection leaves budget for the others. Each
/// may always have one request, however large. Thread-safe.
/// </summary>
/// <param name="maxBytes">The total limit.</param>
internal sealed class RequestBudget(long maxBytes)
{
    /// <summary>More concurrent requests make no client faster, but make all others slower.</summary>
    private const int MaxRequests = 128;

    /// <summary>The memory that a request uses in addition to its data.</summary>
    private const int RequestOverheadBytes = 1024;

    private readonly Lock _lock = new();
    private readonly LinkedList<(Share Share, long Bytes, TaskCompletionSource Granted)> _waiting = [];
    private long _bytes;

    /// <summary>Creates the share of one connection or device.</summary>
    public Share CreateShare() => new(this);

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
            share.Requests -= requests;
            share.Bytes -= bytes;
            _bytes -= bytes;
            for (var next = _waiting.First; next is not null;)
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
        if (share.Requests > 0 && (share.Requests >= MaxRequests || share.Bytes + bytes > maxBytes - _bytes - bytes))
        {
            return false;
        }

        share.Requests++;
        share.Bytes += bytes;
        _bytes += bytes;
        return true;
    }

    /// <summary>One connection's or device's share of the budget.</summary>
    internal sealed class Share(RequestBudget budget)
    {
        /// <summary>Guarded by the budget's lock, as is the byte count.</summary>
        public int Requests { get; set; }

        public long Bytes { get; set; }

        /// <returns>A task that completes when budget has been reserved for the request.</returns>
        public ValueTask AcquireAsync(long bytes) => budget.AcquireAsync(this, bytes);

        /// <summary>Releases the budget of completed requests.</summary>
        public void Release(int requests, long bytes) => budget.Release(this, requests, bytes);
    }
}

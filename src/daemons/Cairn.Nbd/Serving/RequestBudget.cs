namespace Cairn.Nbd.Serving;

/// <summary>
/// Limits the memory of requests and their answers, over all connections and disks. A connection that finds no room is not read from until
/// there is. Each gets at most as much as it leaves free, so a stalled one leaves room for the others. Each may always have one request,
/// however large. Thread-safe.
/// </summary>
/// <param name="bytesMax">The limit for all of them together.</param>
internal sealed class RequestBudget(long bytesMax)
{
    /// <summary>More requests at once make no client faster, but all others slower.</summary>
    private const int RequestsMax = 128;

    /// <summary>What a request takes beside its data.</summary>
    private const int RequestBytes = 1024;

    private readonly Lock _lock = new();
    private readonly LinkedList<(Share Share, long Bytes, TaskCompletionSource Granted)> _waiting = [];
    private long _bytes;

    /// <summary>Creates the share of one connection or disk.</summary>
    public Share NewShare() => new(this);

    private ValueTask TakeAsync(Share share, long bytes)
    {
        TaskCompletionSource granted;
        lock (_lock)
        {
            if (TryTake(share, bytes))
            {
                return ValueTask.CompletedTask;
            }

            granted = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            _waiting.AddLast((share, bytes, granted));
        }

        return new ValueTask(granted.Task);
    }

    private void Return(Share share, int requests, long bytes)
    {
        List<TaskCompletionSource>? granted = null;
        bytes += (long)requests * RequestBytes;
        lock (_lock)
        {
            share.Requests -= requests;
            share.Bytes -= bytes;
            _bytes -= bytes;
            for (var next = _waiting.First; next is not null;)
            {
                var waiting = next;
                next = next.Next;
                if (TryTake(waiting.Value.Share, waiting.Value.Bytes))
                {
                    _waiting.Remove(waiting);
                    (granted ??= []).Add(waiting.Value.Granted);
                }
            }
        }

        granted?.ForEach(static g => g.SetResult());
    }

    private bool TryTake(Share share, long bytes)
    {
        bytes += RequestBytes;
        if (share.Requests > 0 && (share.Requests >= RequestsMax || share.Bytes + bytes > bytesMax - _bytes - bytes))
        {
            return false;
        }

        share.Requests++;
        share.Bytes += bytes;
        _bytes += bytes;
        return true;
    }

    /// <summary>What one connection or disk has of the budget.</summary>
    internal sealed class Share(RequestBudget budget)
    {
        /// <summary>The budget's lock guards this and the bytes.</summary>
        public int Requests { get; set; }

        public long Bytes { get; set; }

        /// <returns>Completes when there is room for a request, which is taken then.</returns>
        public ValueTask TakeAsync(long bytes) => budget.TakeAsync(this, bytes);

        /// <summary>Returns the share of requests that were answered.</summary>
        public void Return(int requests, long bytes) => budget.Return(this, requests, bytes);
    }
}

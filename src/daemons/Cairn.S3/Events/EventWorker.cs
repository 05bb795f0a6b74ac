using System.Text;
using System.Threading.Channels;
using Cairn.Buckets.Events;
using Cairn.Client;

namespace Cairn.S3.Events;

/// <summary>
/// Gets the events of one bucket delivered to one endpoint. It exists only while this gateway knows of such events.
/// </summary>
/// <remarks>
/// <para>
/// Its input is hints, which name the keys that have new events. If another gateway holds the lock for the bucket and
/// the endpoint, the worker forwards them to it. Otherwise it takes the lock, and sends events until it has been idle
/// for a while.
/// </para>
/// <para>
/// Hints can be lost, because only the index is authoritative. A scan of the index finds the keys whose hints were lost
/// or whose delivery has failed. Hinted keys do not wait for it, so keys that keep failing do not delay new events.
/// </para>
/// </remarks>
internal sealed class EventWorker(
    BucketStore store,
    BucketRecord bucket,
    string endpoint,
    EventSender sender,
    TimeProvider time
)
{
    private const int MaxHints = 512;
    private const int MaxConcurrentHints = 16;

    /// <summary>This leaves room for one more key in a notification of 64 KiB.</summary>
    private const int MaxForwardedBytes = 56 << 10;

    /// <summary>What a key adds to a notification besides its own bytes.</summary>
    private const int HintOverheadBytes = 4;

    /// <summary>
    /// The reply to a notification, which shows that the holder of the lock has taken over its hints.
    /// </summary>
    private static readonly byte[] Accepted = [1];

    private static readonly TimeSpan MinRetryDelay = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan MaxRetryDelay = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Taking the lock again costs two writes and a scan, so it is kept between events that are close.
    /// </summary>
    private static readonly TimeSpan IdleTimeout = TimeSpan.FromSeconds(30);

    private readonly Channel<string> _hints = Channel.CreateBounded<string>(MaxHints);

    /// <summary>Guards the fields below.</summary>
    private readonly Lock _gate = new();

    /// <summary>The keys that are being sent, each with whether it has been hinted again meanwhile.</summary>
    private readonly Dictionary<string, bool> _sending = [];

    private bool _needsScan;
    private long _lastActiveAt;
    private TimeSpan _retryDelay = MinRetryDelay;

    public bool HasWork
    {
        get
        {
            lock (_gate)
            {
                return _needsScan || _hints.Reader.Count > 0 || _sending.Count > 0;
            }
        }
    }

    private BucketEvents Queue => store.Open(bucket).Events;

    /// <summary>Notes that a key has a new event.</summary>
    public void Hint(string key)
    {
        if (!_hints.Writer.TryWrite(key))
        {
            RequestScan();
        }
    }

    /// <summary>Notes that any key may have events.</summary>
    public void RequestScan()
    {
        lock (_gate)
        {
            _needsScan = true;
        }
    }

    /// <summary>
    /// Forwards some hints, or else holds the lock until the worker is idle. A failure is only reported.
    /// </summary>
    public async Task StepAsync(CancellationToken stopping)
    {
        EventHints hints = TakeHints();
        try
        {
            await ForwardOrDeliverAsync(hints, stopping);
        }
        catch (Exception e) when (e is ObjectNotFoundException or S3Exception { Error: NoSuchBucket })
        {
            // The index has been purged, and the events with it.
        }
        catch (Exception e) when (!stopping.IsCancellationRequested)
        {
            RequestScan();
            sender.ReportFailure(bucket, endpoint, e.Message);
            await BackOffAsync(stopping);
        }
    }

    private EventHints TakeHints()
    {
        EventHints hints = new() { Endpoint = endpoint, NeedsScan = TakeScanRequest() };
        int bytes = 0;
        while (bytes < MaxForwardedBytes && _hints.Reader.TryRead(out string? key))
        {
            hints.Keys.Add(key);
            bytes += Encoding.UTF8.GetByteCount(key) + HintOverheadBytes;
        }

        return hints;
    }

    private void AddHints(EventHints hints)
    {
        foreach (string key in hints.Keys)
        {
            Hint(key);
        }

        if (hints.NeedsScan)
        {
            RequestScan();
        }
    }

    private bool TakeScanRequest()
    {
        lock (_gate)
        {
            bool wasRequested = _needsScan;
            _needsScan = false;
            return wasRequested;
        }
    }

    private async Task ForwardOrDeliverAsync(EventHints hints, CancellationToken stopping)
    {
        // This also fails if the index has been purged, whereas a lock would create its root again.
        if (await Queue.TryForwardAsync(hints, stopping))
        {
            return;
        }

        AddHints(hints);
        await using IObjectLock? held = await Queue.TryLockAsync(endpoint, stopping);
        if (held is null)
        {
            // The holder is about to start its watch, or it has died and its lock is about to expire.
            await Task.Delay(MinRetryDelay, time, stopping);
            return;
        }

        await using IObjectWatch watch = await Queue.WatchAsync(stopping);
        await DeliverUntilIdleAsync(watch, held.Lost, stopping);
    }

    private async Task DeliverUntilIdleAsync(IObjectWatch watch, CancellationToken lockLost, CancellationToken stopping)
    {
        // The previous holder may have died with the hints that it had accepted.
        RequestScan();

        using CancellationTokenSource ending = CancellationTokenSource.CreateLinkedTokenSource(lockLost, stopping);
        Task[] loops =
        [
            ScanUntilIdleAsync(ending.Token),
            ReceiveHintsAsync(watch, ending.Token),
            SendHintedAsync(ending.Token),
        ];

        // The first loop to end determines the outcome. The others then end only because they are canceled.
        Task first = await Task.WhenAny(loops);
        await ending.CancelAsync();
        await Task.WhenAll(loops).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await first;
    }

    private async Task ReceiveHintsAsync(IObjectWatch watch, CancellationToken token)
    {
        await foreach (WatchEvent received in watch.WithCancellation(token))
        {
            // The sender of a missed notification has not had a reply, so it sends the hints again.
            EventHints hints = EventHints.Parser.ParseFrom(received.Payload.Span);
            if (hints.Endpoint == endpoint)
            {
                AddHints(hints);
                received.Acknowledge(Accepted);
            }
        }
    }

    private Task SendHintedAsync(CancellationToken token)
    {
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = MaxConcurrentHints, CancellationToken = token };
        IAsyncEnumerable<string> keys = _hints.Reader.ReadAllAsync(token);
        return Parallel.ForEachAsync(keys, parallel, async (key, keyToken) => await TrySendAsync(key, keyToken));
    }

    private async Task ScanUntilIdleAsync(CancellationToken token)
    {
        while (!IsIdle())
        {
            if (TakeScanRequest())
            {
                await ScanAsync(token);
            }

            await Task.Delay(MinRetryDelay, time, token);
        }
    }

    private bool IsIdle()
    {
        lock (_gate)
        {
            return !HasWork && time.GetElapsedTime(_lastActiveAt) > IdleTimeout;
        }
    }

    /// <summary>
    /// Attempts each key that has events once. It waits whenever a whole batch has failed, and then continues with the
    /// next keys, so a dead endpoint gets few requests, and every key has its turn.
    /// </summary>
    private async Task ScanAsync(CancellationToken token)
    {
        List<string> keys = await Queue.ListKeysAsync(endpoint, after: "", token);
        while (keys.Count > 0)
        {
            bool[] successes = await Task.WhenAll(keys.Select(key => TrySendAsync(key, token)));
            if (!successes.Contains(true))
            {
                await BackOffAsync(token);
            }

            if (keys.Count < BucketEvents.MaxBatch)
            {
                return;
            }

            keys = await Queue.ListKeysAsync(endpoint, after: keys[^1], token);
        }
    }

    /// <summary>Sends a batch of a key's events, and arranges for the rest.</summary>
    /// <returns>False if the attempt has failed, or was left to one that is in progress.</returns>
    private async Task<bool> TrySendAsync(string key, CancellationToken token)
    {
        if (!TryBeginSending(key))
        {
            return false;
        }

        SendResult result = SendResult.Failed;
        try
        {
            result = await sender.SendAsync(bucket, endpoint, key, token);
            return result != SendResult.Failed;
        }
        finally
        {
            EndSending(key, result);
        }
    }

    private bool TryBeginSending(string key)
    {
        lock (_gate)
        {
            bool isBusy = _sending.ContainsKey(key);
            _sending[key] = isBusy;
            return !isBusy;
        }
    }

    private void EndSending(string key, SendResult result)
    {
        lock (_gate)
        {
            _sending.Remove(key, out bool wasHintedAgain);
            _lastActiveAt = time.GetTimestamp();
            if (result == SendResult.Failed)
            {
                _needsScan = true;
                return;
            }

            // A busy key goes to the end of the hints, so that it cannot starve the others.
            _retryDelay = MinRetryDelay;
            if (wasHintedAgain || result == SendResult.HasMore)
            {
                Hint(key);
            }
        }
    }

    /// <summary>Waits twice as long as the previous time, unless a delivery has succeeded since.</summary>
    private Task BackOffAsync(CancellationToken token)
    {
        lock (_gate)
        {
            TimeSpan delay = _retryDelay;
            _retryDelay = 2 * delay < MaxRetryDelay ? 2 * delay : MaxRetryDelay;
            return Task.Delay(delay, time, token);
        }
    }
}

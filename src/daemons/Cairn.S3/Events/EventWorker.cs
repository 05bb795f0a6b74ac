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
/// A scan never waits between keys. If it leaves events, the next one follows after a <see cref="DeliveryBackoff"/>.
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

    /// <summary>
    /// Taking the lock again costs two writes and a scan, so it is kept between events that are close.
    /// </summary>
    private static readonly TimeSpan IdleTimeout = TimeSpan.FromSeconds(30);

    private readonly Channel<string> _hints = Channel.CreateBounded<string>(MaxHints);

    private readonly DeliveryBackoff _backoff = new(time);

    /// <summary>The key after which the next scan starts, or empty. Only one scan runs at a time.</summary>
    private string _scanAfter = "";

    /// <summary>Guards the fields below.</summary>
    private readonly Lock _gate = new();

    /// <summary>The keys that are being sent, each with whether it has been hinted again meanwhile.</summary>
    private readonly Dictionary<string, bool> _sending = [];

    private bool _needsScan;
    private long _lastActiveAt;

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
    /// Forwards some hints, or else holds the lock until the worker is idle or yields. A failure is only reported.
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
            ReportFailure(e);
            await Task.Delay(_backoff.TakeDelay(), time, stopping);
        }

        if (_backoff.ShouldYield)
        {
            // The lock has been released, so a gateway that can reach the endpoint takes it during this pause.
            RequestScan();
            await Task.Delay(DeliveryBackoff.TurnLength, time, stopping);
            _backoff.BeginTurn();
        }
    }

    private static bool NeedsRetry(SendResult result) => result is SendResult.Rejected or SendResult.Failed;

    private void ReportFailure(Exception failure) => sender.ReportFailure(bucket, endpoint, failure.Message);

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
            await Task.Delay(DeliveryBackoff.MinDelay, time, stopping);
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
        while (!IsIdle() && !_backoff.ShouldYield)
        {
            TimeSpan pause = TakeScanRequest() ? await ScanAsync(token) : DeliveryBackoff.MinDelay;
            await Task.Delay(pause, time, token);
        }
    }

    private bool IsIdle()
    {
        lock (_gate)
        {
            return !HasWork && time.GetElapsedTime(_lastActiveAt) > IdleTimeout;
        }
    }

    /// <summary>Attempts the keys that have events, and returns the time until the next scan.</summary>
    private async Task<TimeSpan> ScanAsync(CancellationToken token)
    {
        bool isResumed = _scanAfter.Length > 0;
        bool isClean = await ScanRemainingKeysAsync(token);
        if (isResumed && _scanAfter.Length == 0)
        {
            // The keys before the point at which the scan has resumed are due too.
            isClean = await ScanRemainingKeysAsync(token);
        }

        if (!isClean)
        {
            return _backoff.TakeDelay();
        }

        _backoff.ResetDelay();
        return DeliveryBackoff.MinDelay;
    }

    /// <summary>
    /// Attempts each key after <see cref="_scanAfter"/> once. It stops after a batch that has not reached the endpoint,
    /// and the next scan resumes there, so a dead endpoint gets few requests, and every key has its turn.
    /// </summary>
    /// <returns>Whether no attempt has failed or been rejected.</returns>
    private async Task<bool> ScanRemainingKeysAsync(CancellationToken token)
    {
        bool isClean = true;
        do
        {
            // The survey requests another scan when it finds events in a shard that has become readable again.
            List<string> keys = await Queue.ListKeysAsync(endpoint, _scanAfter, onShardSkipped: ReportFailure, token);
            SendResult?[] results = await Task.WhenAll(keys.Select(key => TrySendAsync(key, token)));
            _scanAfter = keys.Count < BucketEvents.MaxBatch ? "" : keys[^1];

            SendResult[] attempts = [.. results.OfType<SendResult>()];
            if (attempts.Length > 0 && attempts.All(static result => result == SendResult.Failed))
            {
                return false;
            }

            isClean &= !attempts.Any(NeedsRetry);
        } while (_scanAfter.Length > 0);

        return isClean;
    }

    /// <summary>Sends a batch of a key's events, and arranges for the rest.</summary>
    /// <returns>Null if that was left to an attempt that is in progress.</returns>
    private async Task<SendResult?> TrySendAsync(string key, CancellationToken token)
    {
        if (!TryBeginSending(key))
        {
            return null;
        }

        SendResult result = SendResult.Failed;
        try
        {
            result = await sender.SendAsync(bucket, endpoint, key, token);
            _backoff.Record(result);
            return result;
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
            if (NeedsRetry(result))
            {
                _needsScan = true;
                return;
            }

            // A busy key goes to the end of the hints, so that it cannot starve the others.
            if (wasHintedAgain || result == SendResult.HasMore)
            {
                Hint(key);
            }
        }
    }
}

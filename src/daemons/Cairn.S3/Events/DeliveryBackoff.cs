namespace Cairn.S3.Events;

/// <summary>
/// Decides when an <see cref="EventWorker"/> retries, and when it leaves its work to other gateways. It does no I/O, and
/// is thread-safe.
/// </summary>
internal sealed class DeliveryBackoff(TimeProvider time)
{
    public static readonly TimeSpan MinDelay = TimeSpan.FromMilliseconds(500);

    /// <summary>
    /// How long a worker fails before it releases its lock, and how long it then pauses. The other gateways usually
    /// survey the buckets within that time.
    /// </summary>
    public static readonly TimeSpan TurnLength = TimeSpan.FromMinutes(1);

    private static readonly TimeSpan MaxDelay = TimeSpan.FromSeconds(30);

    private readonly Lock _gate = new();
    private TimeSpan _delay = MinDelay;

    /// <summary>When the first attempt failed after the endpoint's last answer, or null if none has.</summary>
    private long? _failingSince;

    /// <summary>Whether this gateway has not reached the endpoint for a whole turn. Another one might.</summary>
    public bool ShouldYield
    {
        get
        {
            lock (_gate)
            {
                return _failingSince is long since && time.GetElapsedTime(since) >= TurnLength;
            }
        }
    }

    /// <summary>
    /// Notes the result of an attempt. A success does not shorten the delay, or a busy bucket with one rejected event
    /// would be scanned continuously.
    /// </summary>
    public void Record(SendResult result)
    {
        lock (_gate)
        {
            _failingSince = result == SendResult.Failed ? _failingSince ?? time.GetTimestamp() : null;
        }
    }

    /// <summary>Returns the time until the next retry, which doubles with each call.</summary>
    public TimeSpan TakeDelay()
    {
        lock (_gate)
        {
            TimeSpan delay = _delay;
            _delay = 2 * delay < MaxDelay ? 2 * delay : MaxDelay;
            return delay;
        }
    }

    /// <summary>Notes that a scan has left nothing to retry.</summary>
    public void ResetDelay()
    {
        lock (_gate)
        {
            _delay = MinDelay;
        }
    }

    /// <summary>Notes that the worker has yielded, and now tries again.</summary>
    public void BeginTurn()
    {
        lock (_gate)
        {
            _failingSince = null;
        }
    }
}

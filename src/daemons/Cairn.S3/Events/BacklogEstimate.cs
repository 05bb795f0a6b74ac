using Cairn.Buckets.Events;

namespace Cairn.S3.Events;

/// <summary>
/// What one gateway knows about the backlogs of one bucket: its last count, plus the events that it has recorded since
/// that count began. It does no I/O, and is thread-safe.
/// </summary>
/// <remarks>
/// Deliveries are not subtracted, because other gateways make them too. A count is due whenever this gateway has
/// recorded a tenth of the limit, so each further gateway can exceed the limit by about that much. A count omits
/// the shards that cannot be read. They accept no writes either, so their backlogs do not grow meanwhile.
/// </remarks>
/// <param name="limit">The number of events for one endpoint at which writes are refused.</param>
internal sealed class BacklogEstimate(long limit, TimeProvider time)
{
    private const int CountsPerLimit = 10;

    /// <summary>While writes are refused, the pause after a count is this many times its duration.</summary>
    private const int PauseFactor = 10;

    private readonly Lock _gate = new();

    /// <summary>The events that this gateway has recorded since the last count began, by endpoint.</summary>
    private readonly Dictionary<string, long> _recorded = [];

    private IReadOnlyDictionary<string, EventBacklog> _counted = new Dictionary<string, EventBacklog>();

    /// <summary>What <see cref="_recorded"/> was when the count in progress began, or null if there is none.</summary>
    private Dictionary<string, long>? _recordedBeforeCount;

    private long _countBeganAt;
    private TimeSpan _countInterval;
    private bool _hasLastCountFailed;

    /// <summary>The result of the last count, by endpoint.</summary>
    public IReadOnlyDictionary<string, EventBacklog> Counted => Volatile.Read(ref _counted);

    /// <summary>Why the last count has omitted a shard of the index, or null if it has not.</summary>
    public Exception? ShardFailure { get; private set; }

    public bool HasRoom(string endpoint)
    {
        lock (_gate)
        {
            long counted = _counted.GetValueOrDefault(endpoint)?.Count ?? 0;
            return counted + _recorded.GetValueOrDefault(endpoint) < limit;
        }
    }

    public void AddRecorded(string endpoint)
    {
        lock (_gate)
        {
            _recorded[endpoint] = _recorded.GetValueOrDefault(endpoint) + 1;
        }
    }

    /// <summary>Whether the estimate for an endpoint may be wrong enough to justify a count.</summary>
    public bool IsCountDue(string endpoint)
    {
        lock (_gate)
        {
            bool hasPaused = time.GetElapsedTime(_countBeganAt) >= _countInterval;
            if (_hasLastCountFailed && !hasPaused)
            {
                return false;
            }

            bool hasRecordedMany = _recorded.GetValueOrDefault(endpoint) * CountsPerLimit >= limit;
            return hasRecordedMany || (hasPaused && !HasRoom(endpoint));
        }
    }

    /// <summary>
    /// Returns false if a count is in progress. Otherwise the caller must call <see cref="EndCount"/>.
    /// </summary>
    public bool TryBeginCount()
    {
        lock (_gate)
        {
            if (_recordedBeforeCount is not null)
            {
                return false;
            }

            _recordedBeforeCount = new(_recorded);
            _countBeganAt = time.GetTimestamp();
            return true;
        }
    }

    /// <param name="counted">Null if the count has failed.</param>
    public void EndCount(IReadOnlyDictionary<string, EventBacklog>? counted, Exception? shardFailure = null)
    {
        lock (_gate)
        {
            if (counted is not null)
            {
                _counted = counted;
                ShardFailure = shardFailure;
                foreach ((string endpoint, long included) in _recordedBeforeCount!)
                {
                    _recorded[endpoint] -= included;
                }
            }

            _recordedBeforeCount = null;
            _hasLastCountFailed = counted is null;
            _countInterval = time.GetElapsedTime(_countBeganAt) * (1 + PauseFactor);
        }
    }
}

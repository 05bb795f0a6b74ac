namespace Cairn.Messaging.DataPlane;

/// <summary>The reasons why a daemon has recently rejected clients, as messages for health checks.</summary>
public sealed class RejectionLog(TimeProvider time)
{
    private const int MaxReasons = 8;

    /// <summary>Longer than the interval between two reports to the leader.</summary>
    private static readonly TimeSpan Retention = TimeSpan.FromSeconds(8);

    private readonly Lock _gate = new();
    private readonly Dictionary<string, long> _timestampByReason = [];

    /// <summary>The reasons recorded in the last few seconds, sorted.</summary>
    public IReadOnlyList<string> Reasons
    {
        get
        {
            lock (_gate)
            {
                IEnumerable<string> recent = _timestampByReason
                    .Where(r => time.GetElapsedTime(r.Value) < Retention)
                    .Select(static r => r.Key);
                return [.. recent.Order(StringComparer.Ordinal)];
            }
        }
    }

    /// <summary>Records that a client was rejected.</summary>
    public void Record(string reason)
    {
        lock (_gate)
        {
            _timestampByReason[reason] = time.GetTimestamp();
            if (_timestampByReason.Count > MaxReasons)
            {
                string oldestReason = _timestampByReason.MinBy(static r => r.Value).Key;
                _timestampByReason.Remove(oldestReason);
            }
        }
    }
}

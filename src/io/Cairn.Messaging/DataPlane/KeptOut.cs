namespace Cairn.Messaging.DataPlane;

/// <summary>The reasons why a daemon has recently turned clients away, as sentences for health checks.</summary>
public sealed class KeptOut(TimeProvider time)
{
    private const int LinesMax = 8;

    /// <summary>Longer than the time between two reports to the leader.</summary>
    private static readonly TimeSpan Memory = TimeSpan.FromSeconds(8);

    private readonly Lock _gate = new();
    private readonly Dictionary<string, long> _lastAt = [];

    /// <summary>The reasons of the last seconds, in order.</summary>
    public IReadOnlyList<string> Reasons
    {
        get
        {
            lock (_gate)
            {
                IEnumerable<string> recent = _lastAt.Where(r => time.GetElapsedTime(r.Value) < Memory).Select(static r => r.Key);
                return [.. recent.Order(StringComparer.Ordinal)];
            }
        }
    }

    /// <summary>Notes that a client was turned away just now.</summary>
    public void Note(string reason)
    {
        lock (_gate)
        {
            _lastAt[reason] = time.GetTimestamp();
            if (_lastAt.Count > LinesMax)
            {
                _lastAt.Remove(_lastAt.MinBy(static r => r.Value).Key);
            }
        }
    }
}

namespace Cairn.Messaging.ControlPlane;

/// <summary>Rate-limits a repeated log message to once a minute. The state that it reports may last for days.</summary>
public sealed class LogThrottle
{
    private const long IntervalMs = 60_000;

    private readonly Lock _gate = new();
    private long? _lastMs;

    public bool ShouldLog(TimeProvider time)
    {
        lock (_gate)
        {
            long now = time.GetMonotonicMs();
            bool isDue = _lastMs is not { } last || now - last >= IntervalMs;
            _lastMs = isDue ? now : _lastMs;
            return isDue;
        }
    }
}

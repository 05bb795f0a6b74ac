namespace Cairn.Messaging.ControlPlane;

/// <summary>Rate-limits a repeated log message to once a minute. The state that it reports may last for days.</summary>
/// <remarks>
/// The framework's rate limiters do not follow a <see cref="TimeProvider"/>, and would add a package to every client.
/// </remarks>
public sealed class LogThrottle
{
    private const long IntervalMs = 60_000;

    private readonly Lock _gate = new();
    private long? _lastMs;

    /// <summary>Whether to log the message now. A true result starts the next interval.</summary>
    public bool ShouldLog(TimeProvider time)
    {
        lock (_gate)
        {
            long now = time.GetMonotonicMs();
            if (_lastMs is not null && now - _lastMs.Value < IntervalMs)
            {
                return false;
            }

            _lastMs = now;
            return true;
        }
    }
}

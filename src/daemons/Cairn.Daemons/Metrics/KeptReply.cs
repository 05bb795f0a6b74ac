namespace Cairn.Daemons.Metrics;

/// <summary>
/// Caches a reply for a second, and computes only one at a time. So unauthenticated callers can't keep the daemon busy.
/// </summary>
internal sealed class KeptReply(Func<CancellationToken, Task<MetricsReply>> make, TimeProvider time)
{
    private static readonly TimeSpan KeptFor = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private Task<MetricsReply>? _newest;
    private long _madeAt;

    /// <param name="stop">The daemon's token, not a request's, because others wait for the same reply.</param>
    public Task<MetricsReply> GetAsync(CancellationToken stop)
    {
        lock (_lock)
        {
            if (_newest is null || (_newest.IsCompleted && time.GetElapsedTime(_madeAt) >= KeptFor))
            {
                _madeAt = time.GetTimestamp();
                _newest = Task.Run(() => make(stop), stop);
            }

            return _newest;
        }
    }
}

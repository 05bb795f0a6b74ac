namespace Cairn.Daemons.Metrics;

/// <summary>
/// Caches a reply for one second and computes only one at a time, so that unauthenticated callers cannot keep the
/// daemon busy.
/// </summary>
internal sealed class MetricsCache(Func<CancellationToken, Task<MetricsReply>> render, TimeProvider time)
{
    private static readonly TimeSpan Lifetime = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private Task<MetricsReply>? _newest;
    private long _createdAt;

    /// <param name="stop">The daemon's token, not a request's, because others wait for the same reply.</param>
    public Task<MetricsReply> GetAsync(CancellationToken stop)
    {
        lock (_lock)
        {
            if (_newest is null || HasExpired(_newest))
            {
                _createdAt = time.GetTimestamp();
                _newest = Task.Run(() => render(stop), stop);
            }

            return _newest;
        }
    }

    /// <summary>A reply that is still being computed does not expire. The caller holds the lock.</summary>
    private bool HasExpired(Task<MetricsReply> reply) =>
        reply.IsCompleted && time.GetElapsedTime(_createdAt) >= Lifetime;
}

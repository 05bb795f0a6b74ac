using Cairn.Messaging;
using Cairn.Messaging.DataPlane;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Tracks connections whose peers have not authenticated yet. When slots run out, the oldest is closed. Otherwise
/// anyone could lock out even the daemons by connecting and sending nothing.
/// </summary>
public sealed class HandshakeTracker(TimeProvider time)
{
    /// <summary>
    /// A handshake takes milliseconds. One that is younger than this may only be waiting for a busy CPU.
    /// </summary>
    private const long GracePeriodMs = 1000;

    private readonly Lock _gate = new();
    private readonly LinkedList<PendingHandshake> _open = new();

    /// <summary>The number of handshakes in progress.</summary>
    public int Count => _open.Count;

    /// <summary>Registers a new connection.</summary>
    /// <param name="close">Closes the connection. It is not called after the result has been disposed.</param>
    /// <returns>A registration to dispose when the handshake succeeds or fails.</returns>
    public IDisposable Begin(Action close)
    {
        PendingHandshake pendingHandshake = new(this, close) { StartedMs = time.GetMonotonicMs() };
        lock (_gate)
        {
            _open.AddLast(pendingHandshake.Node);
        }

        return pendingHandshake;
    }

    /// <summary>
    /// Waits before a connection that has got no slot is closed. Its client would connect again at once, and the
    /// handshakes of such clients can take all of a daemon's CPU time. Meanwhile the connection counts as an unfinished
    /// handshake, so the wait ends early if its place is needed.
    /// </summary>
    /// <returns>A task that also completes successfully if the wait is canceled.</returns>
    public async Task DelayRefusalAsync(CancellationToken cancellationToken)
    {
        using TimeoutSource timeout = new(DataConnection.RefusalDelay, time, cancellationToken);

        // The callback runs under the lock, so it must not run the continuation itself.
        using IDisposable registration = Begin(close: () => timeout.Restart(TimeSpan.Zero));
        Task untilTimeout = Task.Delay(Timeout.InfiniteTimeSpan, time, timeout.Token);
        await untilTimeout.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Closes the oldest connection, if its handshake has taken too long.</summary>
    /// <returns>True if a connection was closed.</returns>
    public bool TryCloseOldest()
    {
        lock (_gate)
        {
            PendingHandshake? oldest = _open.First?.Value;
            if (oldest is null)
            {
                return false;
            }

            long ageMs = time.GetMonotonicMs() - oldest.StartedMs;
            if (ageMs < GracePeriodMs)
            {
                return false;
            }

            _open.RemoveFirst();
            oldest.Close();
            return true;
        }
    }

    private sealed class PendingHandshake : IDisposable
    {
        private readonly HandshakeTracker _tracker;

        public PendingHandshake(HandshakeTracker tracker, Action close)
        {
            _tracker = tracker;
            Close = close;
            Node = new LinkedListNode<PendingHandshake>(this);
        }

        public Action Close { get; }

        public LinkedListNode<PendingHandshake> Node { get; }

        public long StartedMs { get; init; }

        public void Dispose()
        {
            lock (_tracker._gate)
            {
                Node.List?.Remove(Node);
            }
        }
    }
}

using Cairn.Messaging;
using Microsoft.AspNetCore.Http;

namespace Cairn.Daemons;

/// <summary>
/// Serves calls from peers that have no certificate and connect to obtain one. They share no limits with clients, so
/// neither group can lock out the other. Each connection may have one call at a time, and
/// <see cref="GrpcConnectionManager"/> limits the number of connections.
/// </summary>
internal sealed class AnonymousCallLimiter(TimeProvider time)
{
    /// <summary>Several times the size of a certificate, or of a token with a key.</summary>
    private const int MaxRequestBytes = 16 << 10;

    /// <summary>
    /// The minimum interval between the starts of two calls. Issuing a certificate takes a few milliseconds of CPU
    /// time.
    /// </summary>
    private const int CallIntervalMs = 20;

    private readonly Lock _gate = new();
    private readonly HashSet<string> _activeConnections = [];
    private long _nextAtMs;

    public async Task ServeAsync(HttpContext call, RequestDelegate serve)
    {
        long waitMs;
        lock (_gate)
        {
            if (!_activeConnections.Add(call.Connection.Id))
            {
                GrpcClientLimiter.Reject(call);
                return;
            }

            // Short-lived connections must not be able to postpone the next call indefinitely.
            long now = time.GetMonotonicMs();
            waitMs = Math.Clamp(_nextAtMs - now, 0, GrpcConnectionManager.MaxAnonymousConnections * CallIntervalMs);
            _nextAtMs = now + waitMs + CallIntervalMs;
        }

        try
        {
            RequestSizeLimiter.SetRequestSizeLimit(call, MaxRequestBytes);
            await Task.Delay(TimeSpan.FromMilliseconds(waitMs), time, CancellationToken.None);
            await (call.RequestAborted.IsCancellationRequested ? Task.CompletedTask : serve(call));
        }
        finally
        {
            lock (_gate)
            {
                _activeConnections.Remove(call.Connection.Id);
            }
        }
    }
}

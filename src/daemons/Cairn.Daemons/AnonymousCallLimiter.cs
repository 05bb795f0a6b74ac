using Cairn.Messaging;
using Microsoft.AspNetCore.Http;

namespace Cairn.Daemons;

/// <summary>
/// Serves calls from peers that have no certificate and connect to obtain one. They share no limits with clients, so
/// neither group can lock out the other. Each connection may have one call at a time, and
/// <see cref="GrpcConnectionManager"/> limits the number of connections.
/// </summary>
/// <remarks>
/// The framework's token bucket would reject calls when its queue is full, whereas this type only caps their wait.
/// </remarks>
internal sealed class AnonymousCallLimiter(TimeProvider time)
{
    /// <summary>Several times the size of a certificate, or of a token with a key.</summary>
    private const int MaxRequestBytes = 16 << 10;

    /// <summary>
    /// The minimum interval between the starts of two calls. Issuing a certificate takes a few milliseconds of CPU
    /// time.
    /// </summary>
    private const int CallIntervalMs = 20;

    /// <summary>
    /// The wait is limited, so that short-lived connections cannot postpone the next call indefinitely.
    /// </summary>
    private const int MaxWaitMs = GrpcConnectionManager.MaxAnonymousConnections * CallIntervalMs;

    private readonly Lock _gate = new();
    private readonly HashSet<string> _activeConnections = [];
    private long _nextCallAtMs;

    /// <summary>
    /// Limits the rate of unauthenticated calls by delaying each one until its turn, for at most
    /// <see cref="MaxWaitMs"/>. A call is rejected if its connection already has one in progress.
    /// </summary>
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

            waitMs = ReserveStartTime();
        }

        try
        {
            RequestSizeLimiter.SetRequestSizeLimit(call, MaxRequestBytes);

            // The delay cannot be canceled, so a client that aborts its call cannot free its connection for another
            // sooner.
            await Task.Delay(TimeSpan.FromMilliseconds(waitMs), time, CancellationToken.None);
            if (!call.RequestAborted.IsCancellationRequested)
            {
                await serve(call);
            }
        }
        finally
        {
            lock (_gate)
            {
                _activeConnections.Remove(call.Connection.Id);
            }
        }
    }

    /// <summary>Takes the next free start time. Calls start at a fixed interval. The caller holds the lock.</summary>
    /// <returns>The milliseconds until that time.</returns>
    private long ReserveStartTime()
    {
        long now = time.GetMonotonicMs();
        long waitMs = Math.Clamp(_nextCallAtMs - now, 0, MaxWaitMs);
        _nextCallAtMs = now + waitMs + CallIntervalMs;
        return waitMs;
    }
}

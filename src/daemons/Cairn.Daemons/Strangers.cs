using Cairn.Messaging;
using Microsoft.AspNetCore.Http;

namespace Cairn.Daemons;

/// <summary>
/// Serves the calls of peers without a certificate, who come to get one. They share nothing with clients, so neither can keep the others
/// out. A connection has one call at a time, and <see cref="PeerConnections"/> keeps the connections few.
/// </summary>
internal sealed class Strangers(TimeProvider time)
{
    /// <summary>A certificate, or a token with a key, fits several times.</summary>
    private const int RequestBytesMax = 16 << 10;

    /// <summary>The time between the beginnings of two calls. Issuing a certificate computes for some milliseconds.</summary>
    private const int PaceMs = 20;

    private readonly Lock _gate = new();
    private readonly HashSet<string> _calling = [];
    private long _nextAtMs;

    public async Task ServeAsync(HttpContext call, RequestDelegate serve)
    {
        long waitMs;
        lock (_gate)
        {
            if (!_calling.Add(call.Connection.Id))
            {
                ClientShares.TurnAway(call);
                return;
            }

            // Connections that come and go must not push the next turn ever further away.
            long now = time.GetMonotonicMs();
            waitMs = Math.Clamp(_nextAtMs - now, 0, PeerConnections.StrangersMax * PaceMs);
            _nextAtMs = now + waitMs + PaceMs;
        }

        try
        {
            RequestSizes.Limit(call, RequestBytesMax);
            await Task.Delay(TimeSpan.FromMilliseconds(waitMs), time, CancellationToken.None);
            await (call.RequestAborted.IsCancellationRequested ? Task.CompletedTask : serve(call));
        }
        finally
        {
            lock (_gate)
            {
                _calling.Remove(call.Connection.Id);
            }
        }
    }
}

using System.Net;
using System.Threading.RateLimiting;
using Microsoft.AspNetCore.Connections;

namespace Cairn.Daemons;

/// <summary>Keeps one host from taking all connections, which it could do without logging in.</summary>
public sealed class AddressLimiter(int maxConnections) : IDisposable
{
    private readonly PartitionedRateLimiter<IPAddress> _limiter = PartitionedRateLimiter.Create<IPAddress, IPAddress>(
        address => RateLimitPartition.GetConcurrencyLimiter(address, _ => new() { PermitLimit = maxConnections })
    );

    /// <summary>Serves a connection, or closes it at once if its address has reached the limit.</summary>
    public async Task ServeAsync(ConnectionContext connection, ConnectionDelegate next)
    {
        IPAddress address = ((IPEndPoint)connection.RemoteEndPoint!).Address;
        using RateLimitLease lease = _limiter.AttemptAcquire(address);
        if (lease.IsAcquired)
        {
            await next(connection);
        }
    }

    public void Dispose() => _limiter.Dispose();
}

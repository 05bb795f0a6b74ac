using System.Net;
using System.Threading.RateLimiting;
using Microsoft.AspNetCore.Connections;

namespace Cairn.Web.Hosting;

/// <summary>Keeps one host from taking all connections, which it could do without logging in.</summary>
internal sealed class AddressLimiter : IDisposable
{
    /// <summary>The limit for one address. It is high enough for a reverse proxy.</summary>
    private const int MaxConnections = 256;

    private readonly PartitionedRateLimiter<IPAddress> _limiter = PartitionedRateLimiter.Create<IPAddress, IPAddress>(
        GetPartition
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

    private static RateLimitPartition<IPAddress> GetPartition(IPAddress address) =>
        RateLimitPartition.GetConcurrencyLimiter(address, static _ => new() { PermitLimit = MaxConnections });
}

using System.Net;
using Microsoft.AspNetCore.Connections;

namespace Cairn.Web.Hosting;

/// <summary>Keeps one host from taking all connections, which it could do without logging in.</summary>
internal sealed class AddressLimiter
{
    /// <summary>The limit for one address. It is high enough for a reverse proxy.</summary>
    private const int MaxConnections = 256;

    private readonly Dictionary<IPAddress, int> _open = [];

    public async Task ServeAsync(ConnectionContext connection, ConnectionDelegate next)
    {
        IPAddress address = ((IPEndPoint)connection.RemoteEndPoint!).Address;
        try
        {
            int connections = Add(address, 1);
            if (connections <= MaxConnections)
            {
                await next(connection);
            }
        }
        finally
        {
            Add(address, -1);
        }
    }

    /// <returns>The number of connections that the address has after the change.</returns>
    private int Add(IPAddress address, int change)
    {
        lock (_open)
        {
            int count = _open.GetValueOrDefault(address) + change;
            if (count == 0)
            {
                _open.Remove(address);
            }
            else
            {
                _open[address] = count;
            }

            return count;
        }
    }
}

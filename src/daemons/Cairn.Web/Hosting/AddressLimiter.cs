using System.Net;
using Microsoft.AspNetCore.Connections;

namespace Cairn.Web.Hosting;

/// <summary>Keeps one host from taking all connections, which it could do without logging in.</summary>
internal sealed class AddressLimiter
{
    /// <summary>Enough for a reverse proxy.</summary>
    private const int MaxConnections = 256;

    private readonly Dictionary<IPAddress, int> _open = [];

    public async Task ServeAsync(ConnectionContext connection, ConnectionDelegate next)
    {
        IPAddress address = ((IPEndPoint)connection.RemoteEndPoint!).Address;
        try
        {
            await (Add(address, 1) <= MaxConnections ? next(connection) : Task.CompletedTask);
        }
        finally
        {
            Add(address, -1);
        }
    }

    private int Add(IPAddress address, int change)
    {
        lock (_open)
        {
            int count = _open.Remove(address, out int before) ? before + change : change;
            return count == 0 ? 0 : _open[address] = count;
        }
    }
}

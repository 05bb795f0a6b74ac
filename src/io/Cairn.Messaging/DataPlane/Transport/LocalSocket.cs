using System.Net;
using System.Net.Sockets;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Unix sockets for peers on the same host, which cost the kernel less than TCP. Each TCP address in the map has a
/// corresponding Unix socket in the Linux abstract namespace. Its name disappears with the process and is visible in
/// the same network namespace as the address.
/// </summary>
internal static class LocalSocket
{
    /// <summary>The size of the send buffer. The kernel grants at most <c>net.core.wmem_max</c>.</summary>
    private const int SendBufferBytes = 1 << 20;

    /// <param name="address">The TCP address of the process.</param>
    public static UnixDomainSocketEndPoint GetEndPoint(IPEndPoint address) => new($"\0cairn-data/{address}");

    /// <summary>
    /// Whether the address belongs to this host, which guarantees that the process listening on it owns the Unix socket
    /// name. For a remote address, any local process could bind the name, relay the handshake, and read all subsequent
    /// traffic.
    /// </summary>
    public static bool IsLocalAddress(IPEndPoint address)
    {
        using Socket probe = new(address.AddressFamily, SocketType.Dgram, ProtocolType.Udp);
        try
        {
            // This sends nothing; it only makes the kernel choose a route. For a local address, the source address
            // equals the destination.
            probe.Connect(address);
            return LocalCongestionControl.IsLocal(probe);
        }
        catch (SocketException)
        {
            return false;
        }
    }

    public static Socket Create()
    {
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        Configure(socket);
        return socket;
    }

    /// <summary>Applies the socket options. Accepted sockets need this too, because they do not inherit them.</summary>
    public static void Configure(Socket socket) => socket.SendBufferSize = SendBufferBytes;
}

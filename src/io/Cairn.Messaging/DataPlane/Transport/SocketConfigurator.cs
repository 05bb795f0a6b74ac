using System.Net.Sockets;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>Applies the options common to all data-plane sockets.</summary>
internal static class SocketConfigurator
{
    // Linux: IPPROTO_TCP / TCP_USER_TIMEOUT.
    private const int TcpLevel = 6;
    private const int TcpUserTimeout = 18;
    private const int TcpInfo = 11;

    /// <summary>TCP_ESTABLISHED. In all later states, at least one direction is closed.</summary>
    private const byte Established = 1;

    public static void Apply(Socket socket, DataPlaneOptions options)
    {
        socket.NoDelay = true;
        // These detect a peer that has disappeared and acknowledges neither data (user timeout) nor probes (keepalive).
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        socket.SetSocketOption(
            SocketOptionLevel.Tcp,
            SocketOptionName.TcpKeepAliveTime,
            Math.Max(1, (int)options.KeepAliveIdle.TotalSeconds)
        );
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, 2);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, 3);
        socket.SetRawSocketOption(
            TcpLevel,
            TcpUserTimeout,
            BitConverter.GetBytes((int)options.SendTimeout.TotalMilliseconds)
        );
    }

    /// <summary>
    /// Whether the peer has closed the connection, even if data that it sent earlier is still unread. Shutting down the
    /// local read side does not count. With TCP, it is impossible to know whether the peer is still waiting for
    /// replies.
    /// </summary>
    public static bool HasHungUp(Socket socket)
    {
        Span<byte> state = stackalloc byte[1]; // The first byte of struct tcp_info.
        try
        {
            if (socket.AddressFamily == AddressFamily.Unix)
            {
                return Epoll.HasHungUp(socket.SafeHandle);
            }

            socket.GetRawSocketOption(TcpLevel, TcpInfo, state);
            return state[0] != Established;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return true; // The socket was closed locally in the meantime.
        }
    }
}

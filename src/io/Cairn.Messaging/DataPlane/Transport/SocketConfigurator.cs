using System.Net.Sockets;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>Applies the options common to all data-plane sockets.</summary>
internal static class SocketConfigurator
{
    // Linux: IPPROTO_TCP, TCP_USER_TIMEOUT and TCP_INFO.
    private const int TcpLevel = 6;
    private const int TcpUserTimeout = 18;
    private const int TcpInfo = 11;

    /// <summary>TCP_ESTABLISHED. In all later states, at least one direction is closed.</summary>
    private const byte Established = 1;

    private const int KeepAliveIntervalSeconds = 2;
    private const int KeepAliveProbes = 3;

    public static void Apply(Socket socket, DataPlaneOptions options)
    {
        socket.NoDelay = true;

        // Keepalive probes detect a peer that has disappeared while the connection is idle.
        int idleSeconds = Math.Max(1, (int)options.KeepAliveIdle.TotalSeconds);
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, idleSeconds);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, KeepAliveIntervalSeconds);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, KeepAliveProbes);

        // The user timeout detects a peer that has disappeared and does not acknowledge data.
        int userTimeoutMs = (int)options.SendTimeout.TotalMilliseconds;
        socket.SetRawSocketOption(TcpLevel, TcpUserTimeout, BitConverter.GetBytes(userTimeoutMs));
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

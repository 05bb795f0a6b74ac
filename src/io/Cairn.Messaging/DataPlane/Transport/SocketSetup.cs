using System.Net.Sockets;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>The options that every socket of the data plane gets.</summary>
internal static class SocketSetup
{
    // Linux: IPPROTO_TCP / TCP_USER_TIMEOUT.
    private const int TcpLevel = 6;
    private const int TcpUserTimeout = 18;
    private const int TcpInfo = 11;

    /// <summary>TCP_ESTABLISHED. In all later states, one direction has ended.</summary>
    private const byte Established = 1;

    public static void Apply(Socket socket, DataPlaneOptions options)
    {
        socket.NoDelay = true;
        // These find connections whose peer has vanished. It answers neither data (user timeout) nor probes (keep-alive).
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        socket.SetSocketOption(
            SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, Math.Max(1, (int)options.KeepAliveIdle.TotalSeconds));
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, 2);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, 3);
        socket.SetRawSocketOption(TcpLevel, TcpUserTimeout, BitConverter.GetBytes((int)options.SendTimeout.TotalMilliseconds));
    }

    /// <summary>
    /// Whether the peer has closed the connection. This also works while data that it sent before is still unread. That this side has ended
    /// its reading does not count. Of TCP nobody can tell whether the peer still waits for answers.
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
            return true; // This side has closed it meanwhile.
        }
    }
}

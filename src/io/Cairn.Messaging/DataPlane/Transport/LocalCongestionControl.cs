using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Selects the congestion control algorithm for connections within a host, where there is no network to protect. The
/// system default may pace its sends, as BBR does, which only costs time. For 4 MiB over loopback, BBR achieves 3,000
/// MiB/s with 1.17 ms of CPU, and Reno 4,900 MiB/s with 0.78 ms. Connections to other hosts keep the system default.
/// </summary>
internal static class LocalCongestionControl
{
    // Linux: IPPROTO_TCP / TCP_CONGESTION. Reno is always available, even to unprivileged processes.
    private const int TcpLevel = 6;
    private const int TcpCongestion = 13;
    private static readonly byte[] UnpacedAlgorithm = "reno"u8.ToArray();

    /// <param name="socket">A connected socket.</param>
    public static void DisablePacingIfLocal(Socket socket)
    {
        if (IsLocal(socket))
        {
            DisablePacing(socket);
        }
    }

    /// <summary>Whether both ends have the same address, or both have loopback addresses.</summary>
    internal static unsafe bool IsLocal(Socket socket)
    {
        const int AddressBytes = 128; // sockaddr_storage
        byte* own = stackalloc byte[AddressBytes];
        byte* other = stackalloc byte[AddressBytes];
        int ownLength = AddressBytes;
        int otherLength = AddressBytes;
        int descriptor = (int)socket.SafeHandle.DangerousGetHandle();
        if (
            Libc.getsockname(descriptor, own, ref ownLength) != 0
            || Libc.getpeername(descriptor, other, ref otherLength) != 0
        )
        {
            return false;
        }

        // Family and port are the first four bytes; sockaddr_in6 has a flow label before the address.
        (int at, int bytes) = socket.AddressFamily == AddressFamily.InterNetworkV6 ? (8, 16) : (4, 4);
        return AreOnSameHost(
            new(new ReadOnlySpan<byte>(own + at, bytes)),
            new(new ReadOnlySpan<byte>(other + at, bytes))
        );
    }

    /// <summary>A connection to any address in 127.0.0.0/8 has the source address 127.0.0.1.</summary>
    internal static bool AreOnSameHost(IPAddress own, IPAddress other) =>
        own.Equals(other) || (IsLoopback(own) && IsLoopback(other));

    private static bool IsLoopback(IPAddress address) =>
        IPAddress.IsLoopback(address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address);

    private static void DisablePacing(Socket socket)
    {
        try
        {
            socket.SetRawSocketOption(TcpLevel, TcpCongestion, UnpacedAlgorithm);
        }
        catch (SocketException)
        {
            // Either the kernel does not support it, and the connection is merely slower, or the peer has disconnected,
            // and the next call will fail.
        }
    }
}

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

    // In a socket address, the family and the port take the first four bytes. IPv6 then has a flow label.
    private const int IPv4AddressOffset = 4;
    private const int IPv4AddressBytes = 4;
    private const int IPv6AddressOffset = 8;
    private const int IPv6AddressBytes = 16;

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
        if (Libc.getsockname(descriptor, own, ref ownLength) != 0)
        {
            return false;
        }

        if (Libc.getpeername(descriptor, other, ref otherLength) != 0)
        {
            return false;
        }

        IPAddress ownAddress = ReadAddress(new ReadOnlySpan<byte>(own, AddressBytes), socket.AddressFamily);
        IPAddress otherAddress = ReadAddress(new ReadOnlySpan<byte>(other, AddressBytes), socket.AddressFamily);
        return AreOnSameHost(ownAddress, otherAddress);
    }

    /// <summary>
    /// Whether both addresses are the same, or both are loopback addresses. Those may differ, because a connection to
    /// any address in 127.0.0.0/8 has the source address 127.0.0.1.
    /// </summary>
    internal static bool AreOnSameHost(IPAddress own, IPAddress other) =>
        own.Equals(other) || (IsLoopback(own) && IsLoopback(other));

    private static IPAddress ReadAddress(ReadOnlySpan<byte> socketAddress, AddressFamily family)
    {
        if (family == AddressFamily.InterNetworkV6)
        {
            return new IPAddress(socketAddress.Slice(IPv6AddressOffset, IPv6AddressBytes));
        }

        return new IPAddress(socketAddress.Slice(IPv4AddressOffset, IPv4AddressBytes));
    }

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

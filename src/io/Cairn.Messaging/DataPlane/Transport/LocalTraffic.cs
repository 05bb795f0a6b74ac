using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Chooses the congestion control of connections that don't leave the machine. They have no network to protect. The system's own choice may
/// pace what it sends, as BBR does, which only costs time there. 4 MiB over loopback: BBR 3,000 MiB/s and 1.17 ms of CPU, Reno 4,900 MiB/s
/// and 0.78 ms. For connections to other machines the system's choice stands.
/// </summary>
internal static class LocalTraffic
{
    // Linux: IPPROTO_TCP / TCP_CONGESTION. Reno is always there, and anyone may choose it.
    private const int TcpLevel = 6;
    private const int TcpCongestion = 13;
    private static readonly byte[] Unpaced = "reno"u8.ToArray();

    /// <param name="socket">Connected.</param>
    public static void DoNotPace(Socket socket)
    {
        if (IsLocal(socket))
        {
            SetUnpaced(socket);
        }
    }

    /// <summary>Whether both ends have the same address, or both have loopback addresses.</summary>
    internal static unsafe bool IsLocal(Socket socket)
    {
        const int Room = 128; // sockaddr_storage
        byte* own = stackalloc byte[Room];
        byte* other = stackalloc byte[Room];
        int ownLength = Room;
        int otherLength = Room;
        int descriptor = (int)socket.SafeHandle.DangerousGetHandle();
        if (Libc.getsockname(descriptor, own, ref ownLength) != 0 || Libc.getpeername(descriptor, other, ref otherLength) != 0)
        {
            return false;
        }

        // Family and port are the first four bytes; sockaddr_in6 has a flow label before the address.
        (int at, int bytes) = socket.AddressFamily == AddressFamily.InterNetworkV6 ? (8, 16) : (4, 4);
        return AreOnOneMachine(new(new ReadOnlySpan<byte>(own + at, bytes)), new(new ReadOnlySpan<byte>(other + at, bytes)));
    }

    /// <summary>A connection to any address in 127.0.0.0/8 has the source address 127.0.0.1.</summary>
    internal static bool AreOnOneMachine(IPAddress own, IPAddress other) => own.Equals(other) || (IsLoopback(own) && IsLoopback(other));

    private static bool IsLoopback(IPAddress address) => IPAddress.IsLoopback(address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address);

    private static void SetUnpaced(Socket socket)
    {
        try
        {
            socket.SetRawSocketOption(TcpLevel, TcpCongestion, Unpaced);
        }
        catch (SocketException)
        {
            // The kernel does not offer it: then the connection is slower, but works as well. Or the peer is gone, and the next call will
            // tell.
        }
    }
}

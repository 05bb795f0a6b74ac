using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>
/// A generic netlink socket, which .NET sockets do not support. The kernel executes a request before the call returns,
/// which may take a long time.
/// </summary>
internal sealed class NetlinkSocket : IDisposable
{
    private const int Netlink = 16; // AF_NETLINK, and NETLINK_GENERIC.
    private const int Raw = 3;
    private const int CloseOnExec = 0x80000;
    private const int Interrupted = 4;
    private const int MaxReplyBytes = 64 << 10;

    private readonly SafeFileHandle _socket;

    /// <exception cref="IOException">Generic netlink is not available.</exception>
    public NetlinkSocket()
    {
        int descriptor = Libc.socket(Netlink, Raw | CloseOnExec, Netlink);
        _socket =
            descriptor >= 0
                ? new SafeFileHandle(descriptor, ownsHandle: true)
                : throw CreateException("cannot open a netlink socket");
    }

    /// <exception cref="IOException">The kernel did not accept the message.</exception>
    public unsafe NetlinkReply SendRequest(NetlinkRequest request, uint sequence)
    {
        byte[] message = request.ToArray();
        fixed (byte* start = message)
        {
            if (Libc.send(_socket, start, message.Length, 0) != message.Length)
            {
                throw CreateException("cannot send a netlink message to the kernel");
            }
        }

        Dictionary<ushort, ReadOnlyMemory<byte>> attributes = [];
        while (true)
        {
            byte[] buffer = new byte[MaxReplyBytes];
            int received;
            fixed (byte* start = buffer)
            {
                received = (int)Libc.recv(_socket, start, buffer.Length, 0);
            }

            if (received < 0 && Marshal.GetLastPInvokeError() != Interrupted)
            {
                throw CreateException("cannot receive a netlink reply from the kernel");
            }

            if (NetlinkReply.Read(buffer.AsMemory(0, Math.Max(0, received)), sequence, attributes) is { } reply)
            {
                return reply;
            }
        }
    }

    public void Dispose() => _socket.Dispose();

    private static IOException CreateException(string message) =>
        new($"{message}: {Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError())}");
}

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
    private const int Interrupted = 4; // EINTR
    private const int MaxReplyBytes = 64 << 10;

    private readonly SafeFileHandle _socket;

    /// <exception cref="IOException">Generic netlink is not available.</exception>
    public NetlinkSocket()
    {
        int descriptor = Libc.socket(Netlink, Raw | CloseOnExec, Netlink);
        if (descriptor < 0)
        {
            throw CreateException("cannot open a netlink socket");
        }

        _socket = new SafeFileHandle(descriptor, ownsHandle: true);
    }

    /// <exception cref="IOException">The kernel did not accept the message.</exception>
    public NetlinkReply SendRequest(NetlinkRequest request, uint sequence)
    {
        Send(request.ToArray());

        Dictionary<ushort, ReadOnlyMemory<byte>> attributes = [];
        while (true)
        {
            ReadOnlyMemory<byte> received = Receive();
            NetlinkReply? reply = NetlinkReply.Read(received, sequence, attributes);
            if (reply is not null)
            {
                return reply;
            }
        }
    }

    public void Dispose() => _socket.Dispose();

    private unsafe void Send(byte[] message)
    {
        fixed (byte* start = message)
        {
            if (Libc.send(_socket, start, message.Length, 0) != message.Length)
            {
                throw CreateException("cannot send a netlink message to the kernel");
            }
        }
    }

    /// <returns>The received data in a new buffer, which is empty if a signal interrupted the call.</returns>
    private unsafe ReadOnlyMemory<byte> Receive()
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

        return buffer.AsMemory(0, Math.Max(0, received));
    }

    private static IOException CreateException(string message) =>
        new($"{message}: {Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError())}");
}

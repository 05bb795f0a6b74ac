using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>
/// A conversation with the kernel's generic netlink, which .NET's sockets do not know. The kernel does what it is asked before the call
/// returns, which may take long.
/// </summary>
internal sealed class NetlinkSocket : IDisposable
{
    private const int Netlink = 16; // AF_NETLINK, and NETLINK_GENERIC.
    private const int Raw = 3;
    private const int CloseOnExec = 0x80000;
    private const int Interrupted = 4;
    private const int AnswerBytesMax = 64 << 10;

    private readonly SafeFileHandle _socket;

    /// <exception cref="IOException">There is no generic netlink.</exception>
    public NetlinkSocket()
    {
        int descriptor = Libc.socket(Netlink, Raw | CloseOnExec, Netlink);
        _socket = descriptor >= 0 ? new SafeFileHandle(descriptor, ownsHandle: true) : throw Failure("can't ask the kernel over netlink");
    }

    /// <exception cref="IOException">The kernel did not take the message.</exception>
    public unsafe NetlinkAnswer Ask(NetlinkRequest request, uint sequence)
    {
        byte[] message = request.ToArray();
        fixed (byte* start = message)
        {
            if (Libc.send(_socket, start, message.Length, 0) != message.Length)
            {
                throw Failure("the kernel takes no netlink message");
            }
        }

        Dictionary<ushort, ReadOnlyMemory<byte>> attributes = [];
        while (true)
        {
            byte[] buffer = new byte[AnswerBytesMax];
            int received;
            fixed (byte* start = buffer)
            {
                received = (int)Libc.recv(_socket, start, buffer.Length, 0);
            }

            if (received < 0 && Marshal.GetLastPInvokeError() != Interrupted)
            {
                throw Failure("no answer from the kernel's netlink");
            }

            if (NetlinkAnswer.Read(buffer.AsMemory(0, Math.Max(0, received)), sequence, attributes) is { } answer)
            {
                return answer;
            }
        }
    }

    public void Dispose() => _socket.Dispose();

    private static IOException Failure(string what) => new($"{what}: {Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError())}");
}

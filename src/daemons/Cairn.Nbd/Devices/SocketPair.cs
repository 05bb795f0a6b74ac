using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Nbd.Devices;

/// <summary>Creates a pair of connected sockets, one for the kernel and one for this process.</summary>
internal static class SocketPair
{
    private const int Unix = 1;
    private const int StreamCloseOnExec = 1 | 0x80000;

    /// <exception cref="IOException">This process has too many open files.</exception>
    public static unsafe (Socket Ours, Socket Theirs) Create()
    {
        int* descriptors = stackalloc int[2];
        if (Libc.socketpair(Unix, StreamCloseOnExec, 0, descriptors) != 0)
        {
            string reason = Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError());
            throw new IOException($"cannot create a socket pair: {reason}");
        }

        return (Wrap(descriptors[0]), Wrap(descriptors[1]));
    }

    private static Socket Wrap(int descriptor) => new(new SafeSocketHandle(descriptor, ownsHandle: true));
}

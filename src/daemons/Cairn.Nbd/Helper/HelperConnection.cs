using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Helper;

/// <summary>A message, and the file descriptor that came with it. Disposal closes the descriptor.</summary>
internal sealed record ReceivedMessage(byte[] Bytes, SafeFileHandle? Descriptor) : IDisposable
{
    public void Dispose() => Descriptor?.Dispose();
}

/// <summary>A connection between the server and the helper. Each message can carry one file descriptor.</summary>
/// <remarks>Source: <c>unix(7)</c> on SOCK_SEQPACKET and SCM_RIGHTS, and <c>cmsg(3)</c>.</remarks>
/// <param name="socket">A blocking socket, which the connection owns.</param>
internal sealed class HelperConnection(Socket socket) : IDisposable
{
    private const int SocketLevel = 1; // SOL_SOCKET
    private const int Rights = 1; // SCM_RIGHTS
    private const int NoSignal = 0x4000; // MSG_NOSIGNAL
    private const int CloseOnExec = 0x40000000; // MSG_CMSG_CLOEXEC
    private const int Interrupted = 4; // EINTR

    /// <summary>The length of a control message with one descriptor. The kernel closes any others that a peer sends.</summary>
    private const int ControlBytes = 20;

    /// <returns>The connection, or null if the helper is not listening.</returns>
    public static HelperConnection? TryOpen(string path)
    {
        Socket? socket = null;
        try
        {
            socket = new Socket(AddressFamily.Unix, SocketType.Seqpacket, ProtocolType.Unspecified);
            socket.Connect(new UnixDomainSocketEndPoint(path));
            return new HelperConnection(socket);
        }
        catch (SocketException)
        {
            socket?.Dispose();
            return null;
        }
    }

    /// <summary>Sends a message. If that fails, the peer and the next receive see the end of the connection.</summary>
    /// <param name="descriptor">A descriptor to pass, which the caller still owns.</param>
    public unsafe void Send(byte[] bytes, SafeHandle? descriptor = null)
    {
        ControlMessage control = new()
        {
            Length = ControlBytes,
            Level = SocketLevel,
            Type = Rights,
            Descriptor = (int)(descriptor?.DangerousGetHandle() ?? 0),
        };
        nint sent;
        fixed (byte* start = bytes)
        {
            IoVector part = new() { Start = start, Length = bytes.Length };
            MessageHeader header = new()
            {
                Parts = &part,
                PartCount = 1,
                Control = &control,
                ControlLength = descriptor is null ? 0 : ControlBytes,
            };
            do
            {
                sent = Libc.sendmsg((int)socket.Handle, &header, NoSignal);
            } while (WasInterrupted(sent));
        }

        if (sent < 0)
        {
            Shutdown();
        }
    }

    /// <summary>Waits for the next message.</summary>
    /// <param name="bufferBytes">The length at which the message is truncated.</param>
    /// <returns>The message, which is empty if the connection has ended.</returns>
    public unsafe ReceivedMessage Receive(int bufferBytes)
    {
        byte[] buffer = new byte[bufferBytes];
        ControlMessage control = default;
        nint received;
        fixed (byte* start = buffer)
        {
            IoVector part = new() { Start = start, Length = buffer.Length };
            MessageHeader header = new()
            {
                Parts = &part,
                PartCount = 1,
                Control = &control,
                ControlLength = ControlBytes,
            };
            do
            {
                received = Libc.recvmsg((int)socket.Handle, &header, CloseOnExec);
            } while (WasInterrupted(received));
        }

        bool hasDescriptor = control is { Length: ControlBytes, Level: SocketLevel, Type: Rights };
        SafeFileHandle? descriptor = hasDescriptor ? new SafeFileHandle(control.Descriptor, ownsHandle: true) : null;
        return new ReceivedMessage(buffer[..(int)Math.Max(received, 0)], descriptor);
    }

    /// <summary>Ends the connection, and wakes a thread that is waiting for a message.</summary>
    public void Shutdown() => _ = Libc.shutdown((int)socket.Handle, (int)SocketShutdown.Both);

    public void Dispose() => socket.Dispose();

    private static bool WasInterrupted(nint result) => result < 0 && Marshal.GetLastPInvokeError() == Interrupted;

    /// <summary>A <c>struct cmsghdr</c> that is followed by one descriptor.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private struct ControlMessage
    {
        public long Length;
        public int Level;
        public int Type;
        public int Descriptor;
    }
}

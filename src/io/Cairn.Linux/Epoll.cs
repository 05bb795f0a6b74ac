using System.Buffers.Binary;
using System.Net.Sockets;
using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>The Linux calls that an event loop is made of, with their names and numbers from the kernel's headers.</summary>
public static class Epoll
{
    public const uint Readable = 0x1;
    public const uint Writable = 0x4;
    public const uint Failed = 0x8;
    public const uint HungUp = 0x10;
    public const uint PeerHungUp = 0x2000;
    public const uint EdgeTriggered = 1u << 31;

    public const int WouldBlock = 11;
    public const int Interrupted = 4;
    public const int InProgress = 115;

    /// <summary>MSG_DONTWAIT | MSG_NOSIGNAL.</summary>
    public const int NeverBlock = 0x40 | 0x4000;

    private const int SocketLevel = 1;
    private const int CloseOnExec = 0x80000;
    private const int NonBlocking = 0x800;
    private const int Add = 1;
    private const int Delete = 2;
    private const int Modify = 3;

    // struct epoll_event is packed on x86-64 only.
    private static readonly int s_dataOffset = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 4 : 8;

    public static int EventBytes { get; } = s_dataOffset + sizeof(ulong);

    public static int Create() => Check(Libc.epoll_create1(CloseOnExec));

    public static int CreateWaker() => Check(Libc.eventfd(0, CloseOnExec | NonBlocking));

    public static void Register(int epoll, int descriptor, uint events, ulong data) => Control(epoll, Add, descriptor, events, data);

    /// <summary>Changes which events a socket is watched for. Those that are ready by then are reported again.</summary>
    public static void Change(int epoll, int descriptor, uint events, ulong data) => Control(epoll, Modify, descriptor, events, data);

    public static unsafe void Unregister(int epoll, int descriptor) => Check(Libc.epoll_ctl(epoll, Delete, descriptor, null));

    /// <returns>Events written to <paramref name="events"/>; 0 when interrupted.</returns>
    public static unsafe int Wait(int epoll, Span<byte> events, int timeoutMs)
    {
        fixed (byte* start = events)
        {
            int count = Libc.epoll_wait(epoll, start, events.Length / EventBytes, timeoutMs);
            return count >= 0 ? count : Marshal.GetLastPInvokeError() == Interrupted ? 0 : Check(count);
        }
    }

    public static (uint Events, ulong Data) EventAt(ReadOnlySpan<byte> events, int index)
    {
        ReadOnlySpan<byte> record = events.Slice(index * EventBytes, EventBytes);
        return (BinaryPrimitives.ReadUInt32LittleEndian(record), BinaryPrimitives.ReadUInt64LittleEndian(record[s_dataOffset..]));
    }

    public static unsafe void Wake(int waker)
    {
        ulong one = 1;
        // This fails only when the counter is full, and then the loop is awake.
        _ = Libc.write(waker, (byte*)&one, sizeof(ulong));
    }

    /// <returns>Bytes received, 0 at the end of the stream, or -1: see the error.</returns>
    public static unsafe int Receive(int socket, Span<byte> buffer, out int error)
    {
        fixed (byte* start = buffer)
        {
            nint received = Libc.recv(socket, start, buffer.Length, NeverBlock);
            error = received < 0 ? Marshal.GetLastPInvokeError() : 0;
            return (int)received;
        }
    }

    /// <returns>Bytes sent, or -1: see the error.</returns>
    public static unsafe int Send(int socket, ReadOnlySpan<byte> bytes, out int error)
    {
        fixed (byte* start = bytes)
        {
            nint sent = Libc.send(socket, start, bytes.Length, NeverBlock);
            error = sent < 0 ? Marshal.GetLastPInvokeError() : 0;
            return (int)sent;
        }
    }

    /// <summary>Sends what lies at these addresses, as if it were one piece.</summary>
    public static unsafe long Send(int socket, ReadOnlySpan<IoVector> parts, out int error)
    {
        fixed (IoVector* start = parts)
        {
            var message = new MessageHeader { Parts = start, PartCount = parts.Length };
            nint sent = Libc.sendmsg(socket, &message, NeverBlock);
            error = sent < 0 ? Marshal.GetLastPInvokeError() : 0;
            return sent;
        }
    }

    /// <summary>Sends bytes of a file, which the kernel need not copy. The socket is one that does not block.</summary>
    /// <returns>Bytes sent, 0 at the file's end, or -1: see the error.</returns>
    public static unsafe int SendFile(int socket, SafeHandle file, long offset, int length, out int error)
    {
        NoPipeSignal.Ensure();
        nint sent = Libc.sendfile(socket, file, &offset, length);
        error = sent < 0 ? Marshal.GetLastPInvokeError() : 0;
        return (int)sent;
    }

    /// <returns>0, or the error: <see cref="InProgress"/> when it goes on.</returns>
    public static unsafe int Connect(int socket, ReadOnlySpan<byte> address)
    {
        fixed (byte* start = address)
        {
            return Libc.connect(socket, start, address.Length) == 0 ? 0 : Marshal.GetLastPInvokeError();
        }
    }

    /// <summary>
    /// Sets how many bytes must have arrived before a socket counts as readable. At the end of the stream fewer are enough.
    /// </summary>
    /// <remarks>This is a hint. If the kernel refuses it, the socket counts as readable earlier.</remarks>
    public static unsafe void SetLowWater(int socket, int bytes)
    {
        const int ReceiveLowWater = 18;
        _ = Libc.setsockopt(socket, SocketLevel, ReceiveLowWater, &bytes, sizeof(int));
    }

    /// <summary>Whether both directions of a socket have ended. Asked of the kernel: the event may wait for its turn.</summary>
    public static unsafe bool HasHungUp(SafeHandle socket)
    {
        bool isHeld = false;
        try
        {
            socket.DangerousAddRef(ref isHeld);
            // No event is asked for but those that are always told of: an error, or the end of both directions.
            var asked = new PollRecord { Descriptor = (int)socket.DangerousGetHandle() };
            return Libc.poll(ref asked, 1, 0) > 0;
        }
        finally
        {
            if (isHeld)
            {
                socket.DangerousRelease();
            }
        }
    }

    public static void Shutdown(int socket) => _ = Libc.shutdown(socket, 2);

    /// <summary>What became of a connect that was in progress.</summary>
    public static unsafe int PendingError(int socket)
    {
        const int Error = 4;
        int value = 0;
        int length = sizeof(int);
        return Libc.getsockopt(socket, SocketLevel, Error, &value, &length) == 0 ? value : Marshal.GetLastPInvokeError();
    }

    public static IOException Failure(int error) => new(Marshal.GetPInvokeErrorMessage(error), ToSocketException(error));

    public static SocketException ToSocketException(int error) => new((int)(error switch
    {
        32 => SocketError.Shutdown,
        101 => SocketError.NetworkUnreachable,
        103 => SocketError.ConnectionAborted,
        104 => SocketError.ConnectionReset,
        110 => SocketError.TimedOut,
        111 => SocketError.ConnectionRefused,
        113 => SocketError.HostUnreachable,
        _ => SocketError.SocketError,
    }));

    private static int Check(int result) => result >= 0 ? result : throw Failure(Marshal.GetLastPInvokeError());

    private static unsafe void Control(int epoll, int operation, int descriptor, uint events, ulong data)
    {
        byte* record = stackalloc byte[16];
        var span = new Span<byte>(record, 16);
        BinaryPrimitives.WriteUInt32LittleEndian(span, events);
        BinaryPrimitives.WriteUInt64LittleEndian(span[s_dataOffset..], data);
        Check(Libc.epoll_ctl(epoll, operation, descriptor, record));
    }

    /// <summary>Unlike the other calls, <c>sendfile</c> can't be told not to end the process when the peer is gone.</summary>
    private static class NoPipeSignal
    {
        private const int PipeSignal = 13;
        private const int Ignore = 1;

        static NoPipeSignal() => _ = Libc.signal(PipeSignal, Ignore);

        public static void Ensure()
        {
            // The first call has the constructor run.
        }
    }
}

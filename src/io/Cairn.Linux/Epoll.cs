using System.Buffers.Binary;
using System.Net.Sockets;
using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>The Linux system calls used by an event loop, with constants from the kernel headers.</summary>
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
    public const int DontWait = 0x40 | 0x4000;

    private const int SocketLevel = 1;
    private const int CloseOnExec = 0x80000;
    private const int NonBlocking = 0x800;
    private const int Add = 1;
    private const int Delete = 2;
    private const int Modify = 3;

    // struct epoll_event is packed on x86-64 only.
    private static readonly int DataOffset = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 4 : 8;

    public static int EventBytes { get; } = DataOffset + sizeof(ulong);

    public static int Create() => ThrowIfFailed(Libc.epoll_create1(CloseOnExec));

    public static int CreateEventFd() => ThrowIfFailed(Libc.eventfd(0, CloseOnExec | NonBlocking));

    public static void Register(int epoll, int descriptor, uint events, ulong data) =>
        EpollCtl(epoll, Add, descriptor, events, data);

    /// <summary>
    /// Changes the events that a socket is monitored for. Events that are already pending are reported again.
    /// </summary>
    public static void Update(int epoll, int descriptor, uint events, ulong data) =>
        EpollCtl(epoll, Modify, descriptor, events, data);

    public static unsafe void Unregister(int epoll, int descriptor) =>
        ThrowIfFailed(Libc.epoll_ctl(epoll, Delete, descriptor, null));

    /// <returns>The number of events written to <paramref name="events"/>, or 0 if the call was interrupted.</returns>
    public static unsafe int Wait(int epoll, Span<byte> events, int timeoutMs)
    {
        fixed (byte* start = events)
        {
            int count = Libc.epoll_wait(epoll, start, events.Length / EventBytes, timeoutMs);
            if (count < 0 && Marshal.GetLastPInvokeError() == Interrupted)
            {
                return 0;
            }

            return ThrowIfFailed(count);
        }
    }

    public static (uint Events, ulong Data) GetEvent(ReadOnlySpan<byte> events, int index)
    {
        ReadOnlySpan<byte> record = events.Slice(index * EventBytes, EventBytes);
        uint flags = BinaryPrimitives.ReadUInt32LittleEndian(record);
        ulong data = BinaryPrimitives.ReadUInt64LittleEndian(record[DataOffset..]);
        return (flags, data);
    }

    public static unsafe void SignalEventFd(int eventFd)
    {
        ulong one = 1;

        // This fails only if the counter is full, in which case the loop is already awake.
        _ = Libc.write(eventFd, (byte*)&one, sizeof(ulong));
    }

    /// <returns>The number of bytes received, 0 at the end of the stream, or -1 on error.</returns>
    public static unsafe int Receive(int socket, Span<byte> buffer, out int error)
    {
        fixed (byte* start = buffer)
        {
            nint received = Libc.recv(socket, start, buffer.Length, DontWait);
            error = received < 0 ? Marshal.GetLastPInvokeError() : 0;
            return (int)received;
        }
    }

    /// <returns>The number of bytes sent, or -1 on error.</returns>
    public static unsafe int Send(int socket, ReadOnlySpan<byte> bytes, out int error)
    {
        fixed (byte* start = bytes)
        {
            nint sent = Libc.send(socket, start, bytes.Length, DontWait);
            error = sent < 0 ? Marshal.GetLastPInvokeError() : 0;
            return (int)sent;
        }
    }

    /// <summary>Sends several buffers in one vectored call.</summary>
    public static unsafe long Send(int socket, ReadOnlySpan<IoVector> parts, out int error)
    {
        fixed (IoVector* start = parts)
        {
            var message = new MessageHeader { Parts = start, PartCount = parts.Length };
            nint sent = Libc.sendmsg(socket, &message, DontWait);
            error = sent < 0 ? Marshal.GetLastPInvokeError() : 0;
            return sent;
        }
    }

    /// <summary>Sends part of a file without copying it through user space. The socket must be non-blocking.</summary>
    /// <returns>The number of bytes sent, 0 at the end of the file, or -1 on error.</returns>
    public static unsafe int SendFile(int socket, SafeHandle file, long offset, int length, out int error)
    {
        SigpipeSuppressor.EnsureInitialized();
        nint sent = Libc.sendfile(socket, file, &offset, length);
        error = sent < 0 ? Marshal.GetLastPInvokeError() : 0;
        return (int)sent;
    }

    /// <returns>
    /// 0 on success, otherwise the error number, which is <see cref="InProgress"/> if the connection is still being
    /// established.
    /// </returns>
    public static unsafe int Connect(int socket, ReadOnlySpan<byte> address)
    {
        fixed (byte* start = address)
        {
            return Libc.connect(socket, start, address.Length) == 0 ? 0 : Marshal.GetLastPInvokeError();
        }
    }

    /// <summary>
    /// Sets the number of bytes that must be available before a socket is reported as readable. At the end of the
    /// stream, fewer are enough.
    /// </summary>
    /// <remarks>This is a hint. If the kernel rejects it, the socket is reported as readable earlier.</remarks>
    public static unsafe void SetReceiveLowWatermark(int socket, int bytes)
    {
        const int ReceiveLowWater = 18;
        _ = Libc.setsockopt(socket, SocketLevel, ReceiveLowWater, &bytes, sizeof(int));
    }

    /// <summary>
    /// Whether both directions of a socket are shut down. Queries the kernel directly, because the epoll event may not
    /// have been processed yet.
    /// </summary>
    public static unsafe bool HasHungUp(SafeHandle socket)
    {
        bool hasRef = false;
        try
        {
            socket.DangerousAddRef(ref hasRef);

            // No events are requested, so poll reports only those that it always does: an error or a hangup.
            var request = new PollDescriptor { Descriptor = (int)socket.DangerousGetHandle() };
            return Libc.poll(ref request, count: 1, timeoutMs: 0) > 0;
        }
        finally
        {
            if (hasRef)
            {
                socket.DangerousRelease();
            }
        }
    }

    /// <summary>Shuts down both directions of a socket. Errors are ignored.</summary>
    public static void Shutdown(int socket)
    {
        const int ReadAndWrite = 2;
        _ = Libc.shutdown(socket, ReadAndWrite);
    }

    /// <summary>Returns the result of a non-blocking connect.</summary>
    public static unsafe int GetSocketError(int socket)
    {
        const int Error = 4;
        int value = 0;
        int length = sizeof(int);
        int result = Libc.getsockopt(socket, SocketLevel, Error, &value, &length);
        return result == 0 ? value : Marshal.GetLastPInvokeError();
    }

    public static IOException ToIOException(int error) =>
        new(Marshal.GetPInvokeErrorMessage(error), ToSocketException(error));

    public static SocketException ToSocketException(int error)
    {
        SocketError socketError = error switch
        {
            32 => SocketError.Shutdown, // EPIPE
            101 => SocketError.NetworkUnreachable, // ENETUNREACH
            103 => SocketError.ConnectionAborted, // ECONNABORTED
            104 => SocketError.ConnectionReset, // ECONNRESET
            110 => SocketError.TimedOut, // ETIMEDOUT
            111 => SocketError.ConnectionRefused, // ECONNREFUSED
            113 => SocketError.HostUnreachable, // EHOSTUNREACH
            _ => SocketError.SocketError,
        };
        return new SocketException((int)socketError);
    }

    private static int ThrowIfFailed(int result)
    {
        if (result < 0)
        {
            throw ToIOException(Marshal.GetLastPInvokeError());
        }

        return result;
    }

    private static unsafe void EpollCtl(int epoll, int operation, int descriptor, uint events, ulong data)
    {
        const int MaxEventBytes = 16;
        byte* record = stackalloc byte[MaxEventBytes];
        var span = new Span<byte>(record, MaxEventBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(span, events);
        BinaryPrimitives.WriteUInt64LittleEndian(span[DataOffset..], data);
        ThrowIfFailed(Libc.epoll_ctl(epoll, operation, descriptor, record));
    }

    /// <summary>
    /// Ignores SIGPIPE. Unlike the other calls, <c>sendfile</c> has no flag to suppress the signal when the peer has
    /// disconnected.
    /// </summary>
    private static class SigpipeSuppressor
    {
        private const int PipeSignal = 13;
        private const int Ignore = 1;

        static SigpipeSuppressor() => _ = Libc.signal(PipeSignal, Ignore);

        public static void EnsureInitialized()
        {
            // The first call triggers the static constructor.
        }
    }
}

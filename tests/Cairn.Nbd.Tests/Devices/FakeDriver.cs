using System.Buffers.Binary;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Tests.Devices;

/// <summary>
/// Simulates one device of the kernel's driver. It accepts a new socket only if the previous one is dead, and sends
/// requests without a handshake.
/// </summary>
internal sealed partial class FakeDriver : INbdDriver, IDisposable
{
    public const int Device = 7;

    private const uint RequestMagic = 0x25609513;
    private const int ReplyHeaderBytes = 16;

    private readonly Lock _lock = new();
    private TaskCompletionSource<Socket> _socket = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile TaskCompletionSource? _cacheDropped;
    private string? _backend;
    private ulong _cookie;

    public long Size { get; private set; }

    /// <summary>Whether the device is mounted, in which case the kernel keeps it until it is released.</summary>
    public bool IsInUse { get; set; }

    public bool IsDisconnected { get; private set; }

    /// <summary>The number of sockets that have been offered.</summary>
    public int SocketsOffered { get; private set; }

    public TaskCompletionSource Resized { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Sets up the state after the previous process has died. Its socket may take a while to close.</summary>
    public void SimulateExistingDevice(string backend, Socket? staleSocket)
    {
        _backend = backend;
        if (staleSocket is not null)
        {
            _socket.SetResult(staleSocket);
        }
    }

    /// <summary>Breaks the connection.</summary>
    public void BreakSocket()
    {
        lock (_lock)
        {
            _socket.Task.Result.Dispose();
            _socket = new TaskCompletionSource<Socket>(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    /// <returns>The error code and the data that was read.</returns>
    public async Task<(NbdError Error, byte[] Data)> SendRequestAsync(
        CommandCode command,
        long offset,
        int length,
        byte[]? payload = null
    )
    {
        byte[] request = new byte[NbdRequest.Bytes + (payload?.Length ?? 0)];
        BinaryPrimitives.WriteUInt32BigEndian(request, RequestMagic);
        BinaryPrimitives.WriteUInt16BigEndian(request.AsSpan(6), (ushort)command);
        BinaryPrimitives.WriteUInt64BigEndian(request.AsSpan(8), ++_cookie);
        BinaryPrimitives.WriteInt64BigEndian(request.AsSpan(16), offset);
        BinaryPrimitives.WriteInt32BigEndian(request.AsSpan(24), length);
        payload?.CopyTo(request, NbdRequest.Bytes);
        using NetworkStream stream = new(await _socket.Task);
        await stream.WriteAsync(request);
        byte[] header = new byte[ReplyHeaderBytes];
        await stream.ReadExactlyAsync(header);
        Assert.Equal(_cookie, BinaryPrimitives.ReadUInt64BigEndian(header.AsSpan(8)));
        NbdError error = (NbdError)BinaryPrimitives.ReadUInt32BigEndian(header.AsSpan(4));
        byte[] data = new byte[command == CommandCode.Read && error == NbdError.None ? length : 0];
        await stream.ReadExactlyAsync(data);
        return (error, data);
    }

    /// <summary>The number of upcoming calls that fail, as when the process has too many open files.</summary>
    public int PendingFailures { get; set; }

    public IReadOnlyDictionary<int, string> ListDevices()
    {
        if (PendingFailures > 0)
        {
            PendingFailures--;
            throw new IOException("too many open files");
        }

        return _backend is { } backend ? new Dictionary<int, string> { [Device] = backend } : [];
    }

    public int Connect(NbdDeviceConfig setup, Socket socket)
    {
        _backend = setup.Backend;
        Size = setup.Size;
        AcceptSocket(socket);
        return Device;
    }

    public void Reconnect(int device, string backend, Socket socket)
    {
        // The device may have been disconnected since the caller looked it up.
        if (device != Device || backend != _backend)
        {
            throw new IOException($"the kernel has no such device: {backend}");
        }

        AcceptSocket(socket);
    }

    public void Resize(int device, string backend, long size)
    {
        Size = size;
        Resized.TrySetResult();
    }

    public void Disconnect(int device)
    {
        IsDisconnected = true;
        if (!IsInUse)
        {
            _backend = null;
        }
    }

    public SafeFileHandle? OpenExclusive(int device, bool flush) => IsInUse ? null : File.OpenHandle("/dev/null");

    /// <summary>Simulates reads that fill the page cache.</summary>
    /// <returns>A task that completes when the cache has been dropped.</returns>
    public Task FillCache()
    {
        TaskCompletionSource dropped = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _cacheDropped = dropped;
        return dropped.Task;
    }

    public void DropCache(int device) => _cacheDropped?.TrySetResult();

    public void Dispose()
    {
        if (_socket.Task.IsCompleted)
        {
            _socket.Task.Result.Dispose();
        }
    }

    private void AcceptSocket(Socket socket)
    {
        lock (_lock)
        {
            SocketsOffered++;
            if (!_socket.Task.IsCompleted)
            {
                _socket.SetResult(new Socket(new SafeSocketHandle(dup((int)socket.Handle), ownsHandle: true)));
            }
        }
    }

    [LibraryImport("libc")]
    private static partial int dup(int descriptor);
}

using System.Buffers.Binary;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Tests.Devices;

/// <summary>
/// One device as the kernel's driver has it: it keeps a socket that it is given only when the last one is dead, and speaks without a
/// handshake.
/// </summary>
internal sealed partial class FakeDriver : INbdDriver, IDisposable
{
    public const int Device = 7;

    private readonly Lock _lock = new();
    private TaskCompletionSource<Socket> _socket = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private string? _backend;
    private ulong _cookie;

    public long Size { get; private set; }

    /// <summary>Somebody has it mounted: the kernel keeps it until he lets go of it.</summary>
    public bool IsUsed { get; set; }

    public bool IsEnded { get; private set; }

    /// <summary>How often it was given a socket.</summary>
    public int Offered { get; private set; }

    public TaskCompletionSource Resized { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>As after the death of the process before: its socket may take a while to follow it.</summary>
    public void Begin(string backend, Socket? left)
    {
        _backend = backend;
        if (left is not null)
        {
            _socket.SetResult(left);
        }
    }

    /// <summary>The connection breaks.</summary>
    public void EndSocket()
    {
        lock (_lock)
        {
            _socket.Task.Result.Dispose();
            _socket = new TaskCompletionSource<Socket>(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    /// <returns>What was answered, and what was read.</returns>
    public async Task<(NbdError Error, byte[] Data)> AskAsync(CommandCode command, long offset, int length, byte[]? payload = null)
    {
        byte[] request = new byte[Request.Bytes + (payload?.Length ?? 0)];
        BinaryPrimitives.WriteUInt32BigEndian(request, 0x25609513);
        BinaryPrimitives.WriteUInt16BigEndian(request.AsSpan(6), (ushort)command);
        BinaryPrimitives.WriteUInt64BigEndian(request.AsSpan(8), ++_cookie);
        BinaryPrimitives.WriteInt64BigEndian(request.AsSpan(16), offset);
        BinaryPrimitives.WriteInt32BigEndian(request.AsSpan(24), length);
        payload?.CopyTo(request, Request.Bytes);
        using NetworkStream stream = new(await _socket.Task);
        await stream.WriteAsync(request);
        byte[] head = new byte[16];
        await stream.ReadExactlyAsync(head);
        Assert.Equal(_cookie, BinaryPrimitives.ReadUInt64BigEndian(head.AsSpan(8)));
        NbdError error = (NbdError)BinaryPrimitives.ReadUInt32BigEndian(head.AsSpan(4));
        byte[] data = new byte[command == CommandCode.Read && error == NbdError.None ? length : 0];
        await stream.ReadExactlyAsync(data);
        return (error, data);
    }

    /// <summary>So many calls fail, as when the process has too many files open.</summary>
    public int FailuresToCome { get; set; }

    public IReadOnlyDictionary<int, string> FindAll()
    {
        if (FailuresToCome > 0)
        {
            FailuresToCome--;
            throw new IOException("too many open files");
        }

        return _backend is { } backend ? new Dictionary<int, string> { [Device] = backend } : [];
    }

    public int Connect(DeviceSetup setup, Socket socket)
    {
        _backend = setup.Backend;
        Size = setup.Size;
        Keep(socket);
        return Device;
    }

    public void Reconnect(int device, string backend, Socket socket)
    {
        // The device may have been ended since the caller looked for it.
        if ((device, backend) != (Device, _backend))
        {
            throw new IOException($"the kernel has no such device: {backend}");
        }

        Keep(socket);
    }

    public void Resize(int device, string backend, long size)
    {
        Size = size;
        Resized.TrySetResult();
    }

    public void Disconnect(int device)
    {
        IsEnded = true;
        _backend = IsUsed ? _backend : null;
    }

    public IDisposable? Claim(int device, bool writesRest) => IsUsed ? null : new MemoryStream();

    public void Announce(int device)
    {
    }

    public void Dispose()
    {
        if (_socket.Task.IsCompleted)
        {
            _socket.Task.Result.Dispose();
        }
    }

    private void Keep(Socket socket)
    {
        lock (_lock)
        {
            Offered++;
            if (!_socket.Task.IsCompleted)
            {
                _socket.SetResult(new Socket(new SafeSocketHandle(dup((int)socket.Handle), ownsHandle: true)));
            }
        }
    }

    [LibraryImport("libc")]
    private static partial int dup(int descriptor);
}

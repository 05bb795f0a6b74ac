using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Nbd.Devices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.LoopNbd;

/// <summary>
/// Stands in for the kernel's nbd driver: /dev/nbdN is the loop device N, on a file that nbdfuse serves from the
/// socket. The file is larger than any volume, and the loop device's size limit sets the size. Unlike the kernel's, the
/// devices do not outlive this process.
/// </summary>
internal sealed partial class LoopNbdDriver : INbdDriver
{
    /// <summary>While this file exists, all reads fail.</summary>
    private const string FailReadsPath = "/run/fail-reads";

    private const long FileBytes = 1L << 42;
    private const int DuplicateAndCloseOnExec = 1030;

    // These constants describe a request of the NBD protocol, whose fields are big-endian.
    private const int RequestHeaderBytes = 28;
    private const int CommandLowByte = 7;
    private const int OffsetHighByte = 16;
    private const int LengthField = 24;
    private const byte ReadCommand = 0;
    private const byte WriteCommand = 1;

    private readonly ConcurrentDictionary<int, Device> _devices = [];

    public IReadOnlyDictionary<int, string> ListDevices() =>
        _devices.ToDictionary(static d => d.Key, static d => d.Value.Backend);

    public int Connect(NbdDeviceConfig setup, Socket socket)
    {
        string directory = Directory.CreateDirectory($"/run/loop-nbd/{Guid.NewGuid():N}").FullName;
        string file = Path.Combine(Directory.CreateDirectory($"{directory}/mount").FullName, "nbd");
        using Socket listener = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint($"{directory}/socket"));
        listener.Listen();
        Process fuse = Process.Start(
            "nbdfuse",
            ["-C", "1", "-P", $"{directory}/pid", file, "--unix", $"{directory}/socket"]
        );
        Socket server = new(
            new SafeSocketHandle(fcntl((int)socket.Handle, DuplicateAndCloseOnExec, 0), ownsHandle: true)
        );
        _ = RelayAsync(listener.Accept(), server, setup);
        SpinWait.SpinUntil(() => File.Exists($"{directory}/pid") || fuse.HasExited);
        string[] mode = setup.IsReadOnly ? ["--read-only"] : [];
        string loop = Run([
            "losetup",
            "--find",
            "--show",
            "--direct-io=on",
            $"--sizelimit={setup.Size}",
            .. mode,
            file,
        ]);
        int number = int.Parse(loop["/dev/loop".Length..]);
        _devices[number] = new Device(
            setup.Backend,
            File.OpenHandle(loop, share: FileShare.ReadWrite),
            fuse,
            $"{directory}/mount"
        );

        // The loop device is open, so detaching it takes effect at its last close, even if this process is killed.
        Run(["losetup", "--detach", loop]);
        File.Delete($"/dev/nbd{number}");
        Run(["mknod", $"/dev/nbd{number}", "b", "7", $"{number}"]);
        return number;
    }

    public void Reconnect(int device, string backend, Socket socket) =>
        throw new IOException("a loop device cannot be reconnected");

    public unsafe void Resize(int device, string backend, long size)
    {
        const uint SetStatus = 0x4C04;
        const uint GetStatus = 0x4C05;

        // The status is a struct loop_info64, which is accessed here as an array of 64-bit words.
        const int StatusWords = 29;
        const int SizeLimitWord = 4;
        long* status = stackalloc long[StatusWords];
        _ = ioctl(_devices[device].Loop, GetStatus, status);
        status[SizeLimitWord] = size;
        if (ioctl(_devices[device].Loop, SetStatus, status) != 0)
        {
            throw new IOException(Marshal.GetLastPInvokeErrorMessage());
        }
    }

    public void Disconnect(int device)
    {
        if (_devices.TryRemove(device, out Device? removed))
        {
            removed.Loop.Dispose();
            removed.Fuse.Kill();
            Run(["umount", "--lazy", "--no-canonicalize", removed.MountPoint]);
        }
    }

    public SafeFileHandle? OpenExclusive(int device, bool flush) => new KernelNbdDriver().OpenExclusive(device, flush);

    public void DropCache(int device) => new KernelNbdDriver().DropCache(device);

    private static string Run(string[] command)
    {
        using Process process = Process.Start(
            new ProcessStartInfo(command[0], command[1..]) { RedirectStandardOutput = true }
        )!;
        string output = process.StandardOutput.ReadToEnd();
        process.WaitForExit();
        return process.ExitCode == 0 ? output.Trim() : throw new IOException($"{command[0]} failed");
    }

    /// <summary>
    /// The server starts in the transmission phase, so this sends the oldstyle greeting in its place.
    /// </summary>
    private static async Task RelayAsync(Socket clientSocket, Socket serverSocket, NbdDeviceConfig setup)
    {
        await using NetworkStream client = new(clientSocket, ownsSocket: true);
        await using NetworkStream server = new(serverSocket, ownsSocket: true);

        // The greeting consists of two magic numbers, the size of the export, its flags, and padding.
        byte[] greeting = [.. "NBDMAGIC"u8, 0, 0, 0x42, 0x02, 0x81, 0x86, 0x12, 0x53, .. new byte[136]];
        BinaryPrimitives.WriteInt64BigEndian(greeting.AsSpan(16), FileBytes);
        const int FlushAndWriteZeroes = 0x44; // nbdfuse needs the first, and mkfs.xfs is slow without the second.
        BinaryPrimitives.WriteInt32BigEndian(
            greeting.AsSpan(24),
            (int)setup.Flags | (setup.IsReadOnly ? 0 : FlushAndWriteZeroes)
        );
        client.Write(greeting);
        await Task.WhenAny(server.CopyToAsync(client), RelayRequestsAsync(client, server));
    }

    private static async Task RelayRequestsAsync(Stream client, Stream server)
    {
        byte[] header = new byte[RequestHeaderBytes];
        while (true)
        {
            await client.ReadExactlyAsync(header);
            byte command = header[CommandLowByte];
            int length = BinaryPrimitives.ReadInt32BigEndian(header.AsSpan(LengthField));
            byte[] payload = command == WriteCommand ? new byte[length] : [];
            await client.ReadExactlyAsync(payload);
            if (command == ReadCommand && File.Exists(FailReadsPath))
            {
                // The server fails a read whose offset is beyond the end of the volume.
                header[OffsetHighByte] = 1;
            }

            byte[] request = [.. header, .. payload];
            await server.WriteAsync(request);
        }
    }

    [LibraryImport("libc")]
    private static partial int fcntl(int descriptor, int command, int argument);

    [LibraryImport("libc", SetLastError = true)]
    private static unsafe partial int ioctl(SafeFileHandle device, nuint request, long* argument);

    private sealed record Device(string Backend, SafeFileHandle Loop, Process Fuse, string MountPoint);
}

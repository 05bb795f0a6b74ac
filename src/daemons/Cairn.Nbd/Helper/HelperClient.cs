using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Devices.Freezing;
using Microsoft.Extensions.Logging;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Helper;

/// <summary>
/// Has the helper do what an unprivileged server cannot. Each call has its own connection. While the helper is not
/// running, calls wait for it, and they are repeated if it exits before it has replied.
/// </summary>
/// <param name="kernel">The driver that lists the devices, which needs no privileges.</param>
/// <param name="stopping">Makes waiting calls fail.</param>
internal sealed class HelperClient(
    string socketPath,
    INbdDriver kernel,
    TimeProvider time,
    ILogger logger,
    CancellationToken stopping
) : INbdDriver, IDeviceLinks, IFreezer
{
    private const string NotRunning =
        "attached volumes cannot be changed or reconnected, because the device helper is not running; "
        + "run 'systemctl start cairn-nbd-helper'";

    /// <summary>The number of attempts that a restart of the helper is expected to take at most.</summary>
    private const int SilentAttempts = 20;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private volatile bool _isHelperMissing;

    public DeviceHost AsHost() => new(this, this, this);

    /// <summary>Returns what needs an administrator.</summary>
    public IEnumerable<string> GetProblems() => _isHelperMissing ? [NotRunning] : [];

    public IReadOnlyDictionary<int, string> ListDevices() => kernel.ListDevices();

    public int Connect(NbdDeviceConfig setup, Socket socket)
    {
        IReadOnlyDictionary<int, string> before = ListDevices();
        using HelperConnection connection = WaitForHelper();
        HelperRequest request = new(HelperOperation.Connect, Size: setup.Size, Text: setup.Backend);
        using ReceivedMessage reply = Exchange(connection, request, socket.SafeHandle);
        if (reply.Bytes.Length > 0)
        {
            return ReadReply(reply).Value;
        }

        // A repeated request could create a second device, so the kernel is asked what has become of the first.
        foreach ((int device, string backend) in ListDevices().Except(before))
        {
            if (backend == setup.Backend)
            {
                return device;
            }
        }

        throw new IOException("cannot create an NBD device: the device helper has exited; try again");
    }

    public void Reconnect(int device, string backend, Socket socket) =>
        Call(new HelperRequest(HelperOperation.Reconnect, device, Text: backend), socket.SafeHandle);

    public void Resize(int device, string backend, long size) =>
        Call(new HelperRequest(HelperOperation.Resize, device, size, backend));

    public void Disconnect(int device) => Call(new HelperRequest(HelperOperation.Disconnect, device));

    public SafeFileHandle? OpenExclusive(int device, bool flush)
    {
        HelperOperation operation = flush ? HelperOperation.FlushAndOpenExclusive : HelperOperation.OpenExclusive;
        ReceivedMessage reply = ExchangeUntilAnswered(new HelperRequest(operation, device), descriptor: null);
        ReadReply(reply);
        return reply.Descriptor;
    }

    public void DropCache(int device) => Call(new HelperRequest(HelperOperation.DropCache, device));

    public string GetLinkPath(DeviceBackendId backend) =>
        DeviceSymlinkManager.GetLinkPath(DeviceSymlinkManager.HostDirectory, backend);

    public Task AddAsync(int device, DeviceBackendId backend) =>
        AttachedDevice.RunBlockingAsync(() => ChangeLink(HelperOperation.AddLink, device, backend));

    public void Remove(int device, DeviceBackendId backend) => ChangeLink(HelperOperation.RemoveLink, device, backend);

    public IFrozenFileSystems Freeze(IReadOnlyList<int> devices)
    {
        HelperConnection connection = WaitForHelper();
        try
        {
            HelperRequest request = new(HelperOperation.Freeze, Text: string.Join(' ', devices));
            using ReceivedMessage reply = Exchange(connection, request, descriptor: null);
            if (reply.Bytes.Length == 0)
            {
                throw new IOException("cannot freeze the file systems: the device helper has exited; try again");
            }

            string paths = ReadReply(reply).Text;
            return new Frozen(
                connection,
                paths.Split(HelperReply.PathSeparator, StringSplitOptions.RemoveEmptyEntries)
            );
        }
        catch
        {
            connection.Dispose();
            throw;
        }
    }

    private static ReceivedMessage Exchange(HelperConnection connection, HelperRequest request, SafeHandle? descriptor)
    {
        connection.Send(request.ToArray(), descriptor);
        return connection.Receive(HelperReply.MaxBytes);
    }

    /// <summary>Returns a reply that reports success, and throws the error of any other.</summary>
    private static HelperReply ReadReply(ReceivedMessage message)
    {
        HelperReply reply = HelperReply.Parse(message.Bytes);
        return reply.Error switch
        {
            null => reply,
            ErrorCode.IoError => throw new IOException(reply.Text),
            ErrorCode code => throw new AttachException(code, reply.Text),
        };
    }

    private void ChangeLink(HelperOperation operation, int device, DeviceBackendId backend)
    {
        try
        {
            Call(new HelperRequest(operation, device, Text: backend.ToString()));
        }
        catch (IOException e)
        {
            logger.DeviceError(device, backend.Volume, e.Message);
        }
    }

    private void Call(HelperRequest request, SafeHandle? descriptor = null)
    {
        using ReceivedMessage reply = ExchangeUntilAnswered(request, descriptor);
        ReadReply(reply);
    }

    private ReceivedMessage ExchangeUntilAnswered(HelperRequest request, SafeHandle? descriptor)
    {
        for (int attempt = 1; ; attempt++)
        {
            using HelperConnection connection = WaitForHelper();
            ReceivedMessage reply = Exchange(connection, request, descriptor);
            if (reply.Bytes.Length > 0)
            {
                return reply;
            }

            Pause(attempt);
        }
    }

    private HelperConnection WaitForHelper()
    {
        for (int attempt = 1; ; attempt++)
        {
            HelperConnection? connection = HelperConnection.TryOpen(socketPath);
            if (connection is not null)
            {
                _isHelperMissing = false;
                return connection;
            }

            Pause(attempt);
        }
    }

    /// <exception cref="IOException">The server is stopping.</exception>
    private void Pause(int attempt)
    {
        if (stopping.IsCancellationRequested)
        {
            throw new IOException(NotRunning);
        }

        if (attempt == SilentAttempts)
        {
            _isHelperMissing = true;
            logger.WaitingForHelper(NotRunning);
        }

        Task.Delay(RetryDelay, time, CancellationToken.None).GetAwaiter().GetResult();
    }

    /// <summary>The helper thaws the file systems when the connection ends, so also if the server is killed.</summary>
    private sealed class Frozen(HelperConnection connection, IReadOnlyList<string> mountPoints) : IFrozenFileSystems
    {
        public IReadOnlyList<string> MountPoints => mountPoints;

        public bool Thaw()
        {
            connection.Send([0]);
            using ReceivedMessage reply = connection.Receive(HelperReply.MaxBytes);

            // If the helper has exited, its successor may have thawed the file systems at any time.
            return reply.Bytes.Length > 0 && HelperReply.Parse(reply.Bytes).Value == 1;
        }

        public void Dispose() => connection.Dispose();
    }
}

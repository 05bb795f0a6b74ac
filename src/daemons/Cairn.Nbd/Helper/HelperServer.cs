using System.Globalization;
using System.Net.Sockets;
using Cairn.Linux;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Devices.Freezing;
using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Helper;

/// <summary>
/// The privileged helper of an unprivileged NBD server. It assumes that the server is compromised, so it accepts no
/// paths, and acts only on devices that the kernel lists as Cairn's. It keeps no state between connections.
/// </summary>
/// <param name="server">The only user whose requests are accepted.</param>
internal sealed class HelperServer(DeviceHost host, SystemUser server, ILogger logger)
{
    /// <summary>Each connection has a thread, because a call may wait for a device that only another can reconnect.</summary>
    private const int MaxConnections = 1024;

    /// <summary>Listens in place of the previous helper, which may be unable to exit until a device is reconnected.</summary>
    public Socket Listen(string path)
    {
        File.Delete(path);
        Socket listening = ListenerSocketFactory.ListenUnix(
            path,
            SocketType.Seqpacket,
            ListenerSocketFactory.OwnerAndGroup
        );
        server.ShareWithGroup(path);
        return listening;
    }

    /// <summary>Serves requests until the helper is stopped, and then waits for those in progress.</summary>
    public async Task RunAsync(Socket listening, CancellationToken stopping)
    {
        List<Task> connections = [];
        try
        {
            while (true)
            {
                Socket socket = await listening.AcceptAsync(stopping);
                connections.RemoveAll(static connection => connection.IsCompleted);
                bool isServer = ClientProcess.GetCredentials(socket).User == server.Id;
                if (!isServer || connections.Count >= MaxConnections)
                {
                    socket.Dispose();
                    continue;
                }

                connections.Add(AttachedDevice.RunBlockingAsync(() => Serve(socket, stopping)));
            }
        }
        catch (OperationCanceledException)
        {
            await Task.WhenAll(connections);
        }
    }

    private void Serve(Socket socket, CancellationToken stopping)
    {
        using HelperConnection connection = new(socket);
        using CancellationTokenRegistration registration = stopping.Register(connection.Shutdown);

        // The extra byte reveals a request that is too long.
        using ReceivedMessage message = connection.Receive(HelperRequest.MaxBytes + 1);
        try
        {
            HelperRequest request = HelperRequest.Parse(message.Bytes) ?? throw Refuse("the request is malformed");
            Execute(request, message.Descriptor, connection);
        }
        catch (Exception e) when (e is AttachException or IOException or UnauthorizedAccessException or SocketException)
        {
            logger.HelperRequestFailed(e.Message);
            ErrorCode code = e is AttachException refusal ? refusal.Code : ErrorCode.IoError;
            connection.Send(new HelperReply(Text: e.Message, Error: code).ToArray());
        }
    }

    private void Execute(HelperRequest request, SafeFileHandle? descriptor, HelperConnection connection)
    {
        switch (request.Operation)
        {
            case HelperOperation.Connect:
                int device = Connect(request, descriptor);
                connection.Send(new HelperReply(device).ToArray());
                break;
            case HelperOperation.OpenExclusive or HelperOperation.FlushAndOpenExclusive:
                OpenExclusive(request, connection);
                break;
            case HelperOperation.Freeze:
                Freeze(request, connection);
                break;
            default:
                ChangeDevice(request, descriptor);
                connection.Send(new HelperReply().ToArray());
                break;
        }
    }

    /// <summary>Executes a request that has no result.</summary>
    private void ChangeDevice(HelperRequest request, SafeFileHandle? descriptor)
    {
        int device = request.Device;
        switch (request.Operation)
        {
            case HelperOperation.Reconnect:
                Reconnect(request, descriptor);
                break;
            case HelperOperation.Resize:
                RequireVolume(device);
                host.Driver.Resize(device, request.Text, request.Size);
                break;
            case HelperOperation.Disconnect:
                Disconnect(device);
                break;
            case HelperOperation.DropCache:
                RequireVolume(device);
                host.Driver.DropCache(device);
                break;
            case HelperOperation.AddLink:
                host.Links.AddAsync(device, RequireVolume(device)).GetAwaiter().GetResult();
                break;
            case HelperOperation.RemoveLink:
                RemoveLink(request);
                break;
        }
    }

    private int Connect(HelperRequest request, SafeFileHandle? descriptor)
    {
        // The udev rule, which runs as root, makes a path of this string.
        DeviceBackendId? backend = DeviceBackendId.Parse(request.Text);
        if (backend is null || !backend.HasSafeName || backend.ToString() != request.Text)
        {
            throw Refuse($"'{request.Text}' does not describe a volume");
        }

        using Socket socket = BorrowSocket(descriptor);
        return host.Driver.Connect(new NbdDeviceConfig(request.Text, request.Size, backend.IsReadOnly), socket);
    }

    private void Reconnect(HelperRequest request, SafeFileHandle? descriptor)
    {
        RequireVolume(request.Device);
        using Socket socket = BorrowSocket(descriptor);
        host.Driver.Reconnect(request.Device, request.Text, socket);
    }

    private void Disconnect(int device)
    {
        // The server repeats a request whose reply it has not received, so the device may already be gone.
        if (host.Driver.ListDevices().ContainsKey(device))
        {
            RequireVolume(device);
            host.Driver.Disconnect(device);
        }
    }

    private void RemoveLink(HelperRequest request)
    {
        // The kernel forgets the backend string of a device that is disconnected and closed, so the request has it.
        if (host.Driver.ListDevices().ContainsKey(request.Device))
        {
            RequireVolume(request.Device);
        }

        DeviceBackendId backend = DeviceBackendId.Parse(request.Text)
            ?? throw Refuse($"'{request.Text}' does not describe a volume");
        host.Links.Remove(request.Device, backend);
    }

    /// <summary>Passes the open device to the server, whose claim therefore survives a restart of the helper.</summary>
    private void OpenExclusive(HelperRequest request, HelperConnection connection)
    {
        RequireVolume(request.Device);
        bool flush = request.Operation == HelperOperation.FlushAndOpenExclusive;
        using SafeFileHandle? claim = host.Driver.OpenExclusive(request.Device, flush);

        // Until the device was opened, its number could have been reused for a device of another program.
        RequireVolume(request.Device);
        connection.Send(new HelperReply().ToArray(), claim);
    }

    private void Freeze(HelperRequest request, HelperConnection connection)
    {
        int[] devices = [.. request.Text.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(ParseDevice)];
        using IFrozenFileSystems frozen = host.Freezer.Freeze(devices);
        connection.Send(new HelperReply(Text: string.Join(HelperReply.PathSeparator, frozen.MountPoints)).ToArray());

        using ReceivedMessage thawRequest = connection.Receive(bufferBytes: 1);
        bool stayedFrozen = frozen.Thaw();
        connection.Send(new HelperReply(stayedFrozen ? 1 : 0).ToArray());
    }

    /// <returns>The volume that the kernel lists for the device.</returns>
    private DeviceBackendId RequireVolume(int device)
    {
        string backend = host.Driver.ListDevices().GetValueOrDefault(device, "");
        return DeviceBackendId.Parse(backend)
            ?? throw Refuse($"{DeviceSymlinkManager.GetDevicePath(device)} is not the device of a volume");
    }

    private static int ParseDevice(string text) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out int device)
            ? device
            : throw Refuse($"'{text}' is not the number of a device");

    /// <returns>A socket that does not own the descriptor.</returns>
    private static Socket BorrowSocket(SafeFileHandle? descriptor)
    {
        if (descriptor is null)
        {
            throw Refuse("the request has no socket");
        }

        Socket socket = new(new SafeSocketHandle(descriptor.DangerousGetHandle(), ownsHandle: false));
        if (socket is not { AddressFamily: AddressFamily.Unix, SocketType: SocketType.Stream })
        {
            socket.Dispose();
            throw Refuse("the request's socket is not a Unix stream socket");
        }

        return socket;
    }

    private static IOException Refuse(string reason) => new($"the device helper has refused a request: {reason}");
}

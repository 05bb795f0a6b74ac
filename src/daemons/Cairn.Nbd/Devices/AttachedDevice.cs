using System.Net.Sockets;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Devices;

/// <summary>
/// A volume that is attached as a block device of this host. It serves the kernel's requests over a socket and offers a
/// new socket whenever that one closes. The kernel accepts the new socket only if the previous one is dead; otherwise
/// it closes it immediately, and another is offered.
/// </summary>
/// <remarks>
/// There is only one socket. With several, the kernel declares a socket dead if a request on it times out, which
/// happens during an outage.
/// </remarks>
internal sealed class AttachedDevice
{
    private static readonly TimeSpan ReconnectDelay = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan ReconnectDelayAfterError = TimeSpan.FromSeconds(2);

    private readonly DeviceContext _context;
    private readonly CancellationTokenSource _stopping = new();
    private long _size;

    private AttachedDevice(DeviceContext context, DeviceBackendId backend, Export export)
    {
        _context = context;
        Backend = backend;
        Export = export;
    }

    public int Number { get; private set; }

    public DeviceBackendId Backend { get; }

    public Export Export { get; }

    /// <summary>The volume's current name.</summary>
    public string Volume => Export.Volume.Info.ToString();

    /// <summary>The size that was last reported to the kernel.</summary>
    public long Size => Interlocked.Read(ref _size);

    /// <summary>Whether the volume was taken over, so that all requests fail.</summary>
    public bool IsLockLost => Export.Volume.Lost.IsCompleted;

    /// <summary>The device's current problem, or an empty string if it is healthy.</summary>
    public string Problem
    {
        get
        {
            if (IsLockLost)
            {
                return "was taken over by another process; unmount and detach it";
            }

            string? waitReason = Export.Volume.WaitReason;
            return waitReason is null ? "" : $"blocked: {waitReason}";
        }
    }

    /// <summary>The error code for <see cref="Problem"/>, or null if the device works.</summary>
    public ErrorCode? Code
    {
        get
        {
            if (IsLockLost)
            {
                return ErrorCode.VolumeFenced;
            }

            return Export.Volume.WaitReason is null ? null : ErrorCode.Unavailable;
        }
    }

    /// <summary>
    /// Completes when serving has stopped, because the device was stopped or removed, or this process is shutting down.
    /// </summary>
    public Task Stopped { get; private set; } = Task.CompletedTask;

    /// <summary>Completes when this device no longer holds the volume open.</summary>
    public Task Closed { get; set; } = Task.CompletedTask;

    /// <summary>Creates a block device in the kernel, and starts serving its requests over a new socket pair.</summary>
    /// <param name="export">The export, which must stay open until <see cref="Stopped"/>.</param>
    /// <exception cref="IOException">The kernel rejected the request.</exception>
    public static async Task<AttachedDevice> ConnectAsync(DeviceContext context, DeviceBackendId backend, Export export)
    {
        AttachedDevice device = new(context, backend, export) { _size = export.Volume.Size };
        (Socket serverEnd, Socket kernelEnd) = SocketPair.Create();

        // The kernel may send requests before the call that creates the device returns.
        Task serving = device.ServeAsync(serverEnd);
        using (kernelEnd)
        {
            try
            {
                NbdDeviceConfig setup = new(backend.ToString(), device._size, backend.IsReadOnly);
                device.Number = await RunBlockingAsync(() => context.Driver.Connect(setup, kernelEnd))
                    .ConfigureAwait(false);
            }
            catch
            {
                device.Stop();
                throw;
            }
        }

        device.Stopped = device.RunAsync(serving);
        return device;
    }

    /// <summary>Resumes a device that an earlier process was serving.</summary>
    /// <inheritdoc cref="ConnectAsync" path="/param"/>
    public static AttachedDevice Resume(DeviceContext context, int number, DeviceBackendId backend, Export export)
    {
        AttachedDevice device = new(context, backend, export) { Number = number };
        device.Stopped = device.RunAsync(Task.CompletedTask);
        return device;
    }

    /// <summary>Notifies the kernel if the volume's size has changed.</summary>
    public async Task UpdateSizeAsync()
    {
        long size = Export.Volume.Size;
        if (size == Size || _stopping.IsCancellationRequested)
        {
            return;
        }

        try
        {
            await RunBlockingAsync(() => _context.Driver.Resize(Number, Backend.ToString(), size))
                .ConfigureAwait(false);
            Interlocked.Exchange(ref _size, size);
            _context.Logger.DeviceResized(Number, Volume, size);
        }
        catch (IOException e)
        {
            _context.Logger.DeviceError(Number, Volume, e.Message);
        }
    }

    /// <summary>Stops serving, even with requests in flight. The caller must then disconnect the device.</summary>
    public void Stop() => _stopping.Cancel();

    /// <summary>
    /// Calls the kernel on a separate thread, because the call may wait for the very device that is served here.
    /// </summary>
    public static Task<T> RunBlockingAsync<T>(Func<T> call) =>
        Task.Factory.StartNew(call, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    /// <inheritdoc cref="RunBlockingAsync{T}"/>
    public static Task RunBlockingAsync(Action call) =>
        Task.Factory.StartNew(call, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    /// <summary>Creates a source that is canceled when either this device or the process stops.</summary>
    private CancellationTokenSource CreateLinkedStopSource() =>
        CancellationTokenSource.CreateLinkedTokenSource(_stopping.Token, _context.Stopping);

    /// <summary>Serves the device until it is stopped or removed.</summary>
    /// <inheritdoc cref="RunReconnectLoopAsync" path="/param"/>
    private async Task RunAsync(Task serving)
    {
        using CancellationTokenSource invalidating = CreateLinkedStopSource();
        if (Backend.IsReadOnly)
        {
            // Nothing waits for this task, because opening the device can block until this process serves it.
            ReadOnlyCacheInvalidator invalidator = new(_context, Number, Export.Volume);
            _ = invalidator.RunAsync(invalidating.Token);
        }

        await RunReconnectLoopAsync(serving).ConfigureAwait(false);
        invalidating.Cancel();
    }

    /// <summary>
    /// Keeps the device connected. The kernel sends the device's I/O to this process over a socket, so whenever that
    /// closes, it is offered one end of a new socket pair, until the device is stopped or removed.
    /// </summary>
    /// <param name="serving">Completes when the current socket has closed.</param>
    private async Task RunReconnectLoopAsync(Task serving)
    {
        using CancellationTokenSource linked = CreateLinkedStopSource();
        while (true)
        {
            await serving.ConfigureAwait(false);
            if (linked.IsCancellationRequested)
            {
                return;
            }

            TimeSpan reconnectDelay = ReconnectDelay;
            try
            {
                if (!ExistsInKernel())
                {
                    return;
                }

                // The next iteration waits until this socket closes, which it does at once if the kernel rejects it.
                (Socket serverEnd, Socket kernelEnd) = SocketPair.Create();
                serving = ServeAsync(serverEnd);
                using (kernelEnd)
                {
                    await RunBlockingAsync(() => _context.Driver.Reconnect(Number, Backend.ToString(), kernelEnd))
                        .ConfigureAwait(false);
                }
            }
            catch (IOException e)
            {
                // The kernel rejected the request, or this process has too many open files. That is temporary, so the
                // next iteration tries again. I/O on the device blocks in the meantime.
                _context.Logger.DeviceError(Number, Volume, e.Message);
                reconnectDelay = ReconnectDelayAfterError;
            }

            await Task.Delay(reconnectDelay, _context.Time, linked.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Whether the device still exists. Another process may have disconnected it.</summary>
    /// <exception cref="IOException">The device's state cannot currently be determined.</exception>
    private bool ExistsInKernel() => _context.Driver.ListDevices().GetValueOrDefault(Number) == Backend.ToString();

    /// <summary>Serves the kernel's requests on one socket, until either side closes it.</summary>
    /// <param name="socket">The socket, which this method closes.</param>
    private async Task ServeAsync(Socket socket)
    {
        EventLoop loop = EventLoop.GetNextClientLoop();
        using LoopChannel channel = new(socket, loop);
        RequestBudget.Share budgetShare = _context.Budget.CreateShare();
        ReplySender sender = new(channel, loop, budgetShare.Release);
        using CancellationTokenSource linked = CreateLinkedStopSource();

        // If a virtual machine is migrating to this host, its first write has the volume's lock handed over. The wait
        // is canceled if the device or the process stops.
        Task AdmitWriterAsync() => Export.AdmitWriterAsync().WaitAsync(linked.Token);

        // Reads also fail once the lock is lost. Otherwise a file system would mix its cached state with the volume's
        // new contents.
        TransmissionLoop transmission = new(
            new BufferedChannelReader(channel),
            sender,
            Export,
            negotiatedOptions: default,
            budgetShare,
            isAuthorized: () => !IsLockLost,
            admit: AdmitWriterAsync,
            onFirstIoError: reason => _context.Logger.RequestFailed($"{Export.Volume.Info}", reason)
        );

        // When the process shuts down, the requests that were received are still answered. When only this device is
        // stopped, they are not.
        CancellationToken processStopping = _context.Stopping;
        CancellationToken deviceStopping = _stopping.Token;
        using (processStopping.UnsafeRegister(_ => NbdConnection.ShutdownReceive(socket), state: null))
        using (deviceStopping.UnsafeRegister(_ => channel.Abort(), state: null))
        {
            try
            {
                channel.MarkEstablished();
                await transmission.RunAsync().ConfigureAwait(false);
            }
            catch (Exception e) when (e is IOException or SocketException or ObjectDisposedException)
            {
                // The kernel or this process closed the socket.
            }
        }
    }
}

using System.Net.Sockets;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Devices;

/// <summary>
/// A volume that is attached as a disk of this host. It serves the kernel's requests through a socket, and offers a new socket whenever
/// that one ends. The kernel accepts it only if the last one is dead. Otherwise it closes it at once, and another is offered.
/// </summary>
/// <remarks>
/// There is only one socket. With several, the kernel declares one dead if a request on it times out, as happens in an outage.
/// </remarks>
internal sealed class AttachedDevice
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan s_pauseAfterTrouble = TimeSpan.FromSeconds(2);

    private readonly DeviceHosting _host;
    private readonly CancellationTokenSource _ending = new();
    private long _size;

    private AttachedDevice(DeviceHosting host, DeviceBackend backend, Export export)
    {
        _host = host;
        Backend = backend;
        Export = export;
    }

    public int Number { get; private set; }

    public DeviceBackend Backend { get; }

    public Export Export { get; }

    /// <summary>The volume's current name.</summary>
    public string Volume => Export.Volume.Info.ToString();

    /// <summary>The size that the kernel was last told.</summary>
    public long Size => Interlocked.Read(ref _size);

    /// <summary>
    /// Why all requests fail, if another host took the volume while no process served this disk. Otherwise null.
    /// </summary>
    public string? Loss { get; private init; }

    /// <summary>Whether the volume was taken over, so that all requests fail.</summary>
    public bool IsLost => Loss is not null || Export.Volume.Lost.IsCompleted;

    /// <summary>What is wrong with it; empty: nothing.</summary>
    public string Trouble =>
        IsLost ? $"{Loss ?? "was taken over by another process"}: unmount it, and detach it"
        : Export.Volume.WaitsFor is { } reason ? $"waits: {reason}"
        : "";

    /// <summary>The error code for <see cref="Trouble"/>, or null if the device works.</summary>
    public ErrorCode? Code => IsLost ? ErrorCode.VolumeFenced : Export.Volume.WaitsFor is null ? null : ErrorCode.Unavailable;

    /// <summary>Completes when serving has stopped: the device was ended or is gone, or this process is stopping.</summary>
    public Task Ended { get; private set; } = Task.CompletedTask;

    /// <summary>Completes when others may have the volume, as far as this disk is concerned.</summary>
    public Task Closed { get; set; } = Task.CompletedTask;

    /// <summary>Makes a new device.</summary>
    /// <param name="export">The export, which must stay open until <see cref="Ended"/>.</param>
    /// <exception cref="IOException">The kernel refuses.</exception>
    public static async Task<AttachedDevice> ConnectAsync(DeviceHosting host, DeviceBackend backend, Export export)
    {
        AttachedDevice device = new(host, backend, export) { _size = export.Volume.Size };
        (Socket ours, Socket theirs) = SocketPair.Create();
        Task serving = device.ServeAsync(ours);
        using (theirs)
        {
            try
            {
                DeviceSetup setup = new(backend.ToString(), device._size, backend.IsReadOnly);
                device.Number = await RunBlockingAsync(() => host.Driver.Connect(setup, theirs)).ConfigureAwait(false);
            }
            catch
            {
                device.End();
                throw;
            }
        }

        device.Ended = device.KeepServingAsync(serving);
        return device;
    }

    /// <summary>Resumes a device that an earlier process was serving.</summary>
    /// <inheritdoc cref="ConnectAsync" path="/param"/>
    public static AttachedDevice Resume(DeviceHosting host, int number, DeviceBackend backend, Export export, string? loss)
    {
        AttachedDevice device = new(host, backend, export) { Number = number, Loss = loss };
        device.Ended = device.KeepServingAsync(Task.CompletedTask);
        return device;
    }

    /// <summary>Tells the kernel if the volume has another size now.</summary>
    public async Task ResizeAsync()
    {
        long size = Export.Volume.Size;
        if (size == Size || _ending.IsCancellationRequested)
        {
            return;
        }

        try
        {
            await RunBlockingAsync(() => _host.Driver.Resize(Number, Backend.ToString(), size)).ConfigureAwait(false);
            Interlocked.Exchange(ref _size, size);
            _host.Logger.DeviceSized(Number, Volume, size);
        }
        catch (IOException e)
        {
            _host.Logger.DeviceTrouble(Number, Volume, e.Message);
        }
    }

    /// <summary>Stops serving, even with requests in flight. The caller then has to disconnect the device itself.</summary>
    public void End() => _ending.Cancel();

    /// <summary>Calls the kernel on a separate thread, because the call may wait for the very device that is served here.</summary>
    public static Task<T> RunBlockingAsync<T>(Func<T> call) =>
        Task.Factory.StartNew(call, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    /// <inheritdoc cref="RunBlockingAsync{T}"/>
    public static Task RunBlockingAsync(Action call) =>
        Task.Factory.StartNew(call, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    private async Task KeepServingAsync(Task serving)
    {
        using CancellationTokenSource over = CancellationTokenSource.CreateLinkedTokenSource(_ending.Token, _host.Stopping);
        while (true)
        {
            await serving.ConfigureAwait(false);
            if (over.IsCancellationRequested)
            {
                return;
            }

            TimeSpan pause = s_pause;
            try
            {
                if (!IsThere())
                {
                    return;
                }

                (Socket ours, Socket theirs) = SocketPair.Create();
                serving = ServeAsync(ours);
                using (theirs)
                {
                    await RunBlockingAsync(() => _host.Driver.Reconnect(Number, Backend.ToString(), theirs)).ConfigureAwait(false);
                }
            }
            catch (IOException e)
            {
                // The kernel refused, or this process has too many files open. That is temporary, and the disk waits meanwhile.
                _host.Logger.DeviceTrouble(Number, Volume, e.Message);
                pause = s_pauseAfterTrouble;
            }

            await Task.Delay(pause, _host.Time, over.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Whether the device still exists. Somebody else may have disconnected it.</summary>
    /// <exception cref="IOException">That can't be determined now.</exception>
    private bool IsThere() => _host.Driver.FindAll().GetValueOrDefault(Number) == Backend.ToString();

    /// <param name="socket">The socket, which this method closes.</param>
    private async Task ServeAsync(Socket socket)
    {
        EventLoop loop = EventLoop.NextConnecting();
        using LoopChannel channel = new(socket, loop);
        RequestBudget.Share share = _host.Budget.NewShare();
        ReplySender sender = new(channel, loop, share.Return);
        // Reads fail too once the volume is lost. Otherwise a file system would mix its cached state with the volume's new contents.
        TransmissionLoop transmission = new(new ClientInput(channel), sender, Export, default, share, () => !IsLost);
        using (_host.Stopping.UnsafeRegister(static s => NbdConnection.EndReading((Socket)s!), socket))
        using (_ending.Token.UnsafeRegister(static c => ((LoopChannel)c!).Abort(), channel))
        {
            try
            {
                channel.Establish();
                await transmission.RunAsync().ConfigureAwait(false);
            }
            catch (Exception e) when (e is IOException or SocketException or ObjectDisposedException)
            {
                // The kernel has ended it, or we have.
            }
        }
    }
}

using Cairn.Daemons;
using Cairn.Messaging;
using Cairn.Nbd.Devices.Freezing;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Attaches volumes as block devices of this host. It accepts requests whether or not the cluster is reachable. Only
/// one process per host does this.
/// </summary>
internal sealed class AttachServer : IAsyncDisposable
{
    /// <summary>The file that identifies this host. All its parent directories belong to root.</summary>
    public const string HostIdPath = "/var/lib/cairn-nbd/host-id";

    /// <summary>The file that lists the frozen file systems, in case this process is killed.</summary>
    public const string FrozenPath = RunDirectory + "/frozen";

    private const string RunDirectory = "/run/cairn/nbd";
    private const string UdevControlPath = "/run/udev/control";
    private const string LinkDirectory = "/dev/cairn";

    private static readonly TimeSpan LockTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    private readonly FileStream _lock;
    private readonly WebApplication _control;
    private readonly DeviceManager _devices;

    private AttachServer(FileStream processLock, WebApplication control, DeviceManager devices)
    {
        _lock = processLock;
        _control = control;
        _devices = devices;
    }

    /// <summary>
    /// Takes over this host's devices from the previous process, and starts accepting requests to attach and detach
    /// volumes.
    /// </summary>
    /// <exception cref="IOException">
    /// Another process is already attaching volumes, or a directory is not writable.
    /// </exception>
    public static async Task<AttachServer> StartAsync(
        INbdDriver driver,
        Task<DeviceVolumeProvider> cluster,
        RequestBudget budget,
        TimeProvider time,
        ILogger logger,
        CancellationToken stopping
    )
    {
        Directory.CreateDirectory(
            RunDirectory,
            UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
        );
        FileStream processLock = await AcquireHostLockAsync(Path.Combine(RunDirectory, "lock"), time, stopping)
            .ConfigureAwait(false);
        FreezeSession.ThawAfterCrash(FrozenPath);

        DeviceContext deviceContext = new(driver, budget, time, logger, stopping);
        DeviceSymlinkManager links = new(deviceContext, LinkDirectory, UdevControlPath);
        DeviceMarkers markers = new(RunDirectory);
        DeviceManager devices = new(deviceContext, links, markers, cluster);
        devices.Start();

        WebApplication control = BuildControlServer(devices, time);
        await control.StartAsync(stopping).ConfigureAwait(false);
        return new AttachServer(processLock, control, devices);
    }

    /// <inheritdoc cref="DeviceManager.WhenStoppedAsync"/>
    public Task WhenStoppedAsync() => _devices.WhenStoppedAsync();

    /// <inheritdoc cref="DeviceManager.WhenResumedAsync"/>
    public Task WhenResumedAsync(VolumeInfo volume) => _devices.WhenResumedAsync(volume);

    public async ValueTask DisposeAsync()
    {
        await _control.DisposeAsync().ConfigureAwait(false);
        await _lock.DisposeAsync().ConfigureAwait(false);
    }

    /// <summary>
    /// Builds the server for <see cref="HostVolumesService"/>, in place of the previous process's socket.
    /// </summary>
    private static WebApplication BuildControlServer(DeviceManager devices, TimeProvider time)
    {
        string socketPath = Path.Combine(RunDirectory, "control");
        File.Delete(socketPath);

        WebApplicationBuilder builder = ServerBuilder.CreateLocalGrpc(socketPath, time);
        builder.Services.AddSingleton(devices);
        builder.Services.AddSingleton(time);
        WebApplication control = builder.Build();
        control.MapGrpcService<HostVolumesService>();
        return control;
    }

    /// <summary>
    /// Acquires the host-wide lock, because two processes would take over each other's volumes. It waits for a while,
    /// since a process that was just killed may not have exited yet.
    /// </summary>
    private static async Task<FileStream> AcquireHostLockAsync(
        string path,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        using TimeoutSource timeout = new(LockTimeout, time, cancellationToken);
        while (true)
        {
            try
            {
                return new FileStream(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            }
            catch (IOException e) when (timeout.IsCancellationRequested)
            {
                throw new IOException(
                    $"another cairn-nbd process is already managing attached volumes on this host: {e.Message}",
                    e
                );
            }
            catch (IOException)
            {
                await Task.Delay(PollInterval, time, timeout.Token)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }
}

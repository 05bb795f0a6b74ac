using Cairn.Daemons;
using Cairn.Messaging;
using Cairn.Nbd.Devices.Freezing;
using Cairn.Nbd.Serving;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Lets volumes be attached as disks of this host. It listens for such requests whether or not the cluster answers. Only one process on a
/// host does this.
/// </summary>
internal sealed class DiskHost : IAsyncDisposable
{
    /// <summary>Where <see cref="OwnProcesses"/> are kept.</summary>
    public const string ProcessesPath = "/var/lib/cairn/nbd/processes";

    /// <summary>Lists the frozen file systems, in case this process is killed.</summary>
    public const string FrozenPath = RunFolder + "/frozen";

    private const string RunFolder = "/run/cairn/nbd";
    private const string Udev = "/run/udev/control";
    private const string Paths = "/dev/cairn";

    private static readonly TimeSpan s_lockMax = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(100);

    private readonly FileStream _lock;
    private readonly WebApplication _control;
    private readonly AttachedDevices _devices;

    private DiskHost(FileStream processLock, WebApplication control, AttachedDevices devices)
    {
        _lock = processLock;
        _control = control;
        _devices = devices;
    }

    /// <exception cref="IOException">Another process does it, or a folder can't be written.</exception>
    public static async Task<DiskHost> StartAsync(
        Task<IHostCluster> cluster,
        RequestBudget budget,
        LocalWriters writers,
        TimeProvider time,
        ILogger logger,
        CancellationToken stopping)
    {
        Directory.CreateDirectory(RunFolder, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        FileStream processLock = await LockAsync(Path.Combine(RunFolder, "lock"), time, stopping).ConfigureAwait(false);
        DeviceHosting host = new(new KernelDriver(), budget, writers, time, logger, stopping);
        FrozenFileSystems.Recover(FrozenPath);
        DeviceMarks ended = new(Path.Combine(RunFolder, "ended"));
        DeviceMarks lost = new(Path.Combine(RunFolder, "lost"));
        AttachedDevices devices = new(host, new DeviceLinks(host, Paths, Udev), ended, lost, cluster);
        devices.Start();
        string socket = Path.Combine(RunFolder, "control");
        File.Delete(socket);
        WebApplicationBuilder builder = DaemonHost.CreateLocalBuilder(socket, time);
        builder.Services.AddSingleton(devices);
        builder.Services.AddSingleton(time);
        WebApplication control = builder.Build();
        control.MapGrpcService<HostVolumesService>();
        await control.StartAsync(stopping).ConfigureAwait(false);
        return new DiskHost(processLock, control, devices);
    }

    /// <inheritdoc cref="AttachedDevices.WhenStoppedAsync"/>
    public Task WhenStoppedAsync() => _devices.WhenStoppedAsync();

    public async ValueTask DisposeAsync()
    {
        await _control.DisposeAsync().ConfigureAwait(false);
        await _lock.DisposeAsync().ConfigureAwait(false);
    }

    /// <summary>
    /// Takes the host's lock, because two processes would take the volumes from each other. It waits a while, since a process that was just
    /// killed may not be gone yet.
    /// </summary>
    private static async Task<FileStream> LockAsync(string path, TimeProvider time, CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(s_lockMax, time, cancellationToken);
        while (true)
        {
            try
            {
                return new FileStream(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            }
            catch (IOException e) when (limit.IsCancellationRequested)
            {
                throw new IOException($"another cairn-nbd attaches volumes to this host: {e.Message}", e);
            }
            catch (IOException)
            {
                await Task.Delay(s_look, time, limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }
}

using System.Net;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Hosting;

namespace Cairn.Admin.Dev;

/// <summary>
/// Controls a cluster of real processes on the loopback interface, for development and testing. Daemons are named
/// "osd.2" or "mon.a", or selected with "all", "osds" or "mons".
/// </summary>
public sealed class DevClusterAdmin
{
    private static readonly TimeProvider Time = TimeProvider.System;

    private DevCluster _cluster;

    private DevClusterAdmin(DevCluster cluster) => _cluster = cluster;

    /// <summary>Whether programs use this cluster when they are given no configuration file.</summary>
    public bool IsDefault => DevClusterPointerFile.Find()?.RootDirectory == _cluster.RootDirectory;

    /// <summary>A shell script that points S3 clients at the cluster's gateway, or null if there is none.</summary>
    public string? S3Environment => _cluster.Has(DevServices.S3) ? DevServices.GetEnvironmentPath(_cluster) : null;

    /// <summary>Opens an existing cluster.</summary>
    /// <param name="directory">Its directory, or null for the default cluster.</param>
    /// <exception cref="AdminException">There is no such cluster.</exception>
    public static DevClusterAdmin Open(string? directory = null) =>
        new(
            Find(directory)
                ?? throw new AdminException(
                    ErrorCode.DevClusterNotFound,
                    directory is null
                        ? "no dev cluster found; run 'cairn dev up' to start one"
                        : $"no dev cluster found in {directory}"
                )
        );

    /// <summary>
    /// Creates a cluster, or restarts one that was stopped or killed, and returns when all its daemons are up. It
    /// becomes the default cluster unless another one is running.
    /// </summary>
    /// <param name="notify">Receives progress messages.</param>
    public static async Task<DevClusterAdmin> UpAsync(
        DevClusterOptions options,
        Action<string>? notify = null,
        CancellationToken cancellationToken = default
    )
    {
        string[] services =
        [
            .. new[] { options.S3 ? DevServices.S3 : null, options.Web ? DevServices.Web : null }.OfType<string>(),
        ];
        DevLauncher launcher = new(notify, Time);
        DevCluster cluster = Find(options.Directory) switch
        {
            null => await CreateAsync(launcher, options, cancellationToken),
            { } old when old.Daemons.All(static d => d.IsAlive) && services.All(old.Has) => throw new AdminException(
                ErrorCode.DevClusterRunning,
                $"a dev cluster is already running in {old.RootDirectory}; stop it with 'cairn dev down', or use --dir to create another"
            ),
            { } old => await launcher.StartStoppedDaemonsAsync(old, old.Daemons, cancellationToken),
        };
        if (DevClusterPointerFile.FindRunning() is null)
        {
            DevClusterPointerFile.Write(cluster);
        }

        foreach (string service in services.Where(name => !cluster.Has(name)))
        {
            await DevServices.SetUpAsync(cluster, service, cancellationToken);
            cluster = await launcher.StartStoppedDaemonsAsync(
                cluster,
                [new DevDaemon { Name = service }],
                cancellationToken
            );
        }

        return new DevClusterAdmin(cluster);
    }

    /// <summary>
    /// Creates a link that logs the administrator in to the web console, or returns null if there is none.
    /// </summary>
    public async Task<string?> CreateLoginLinkAsync(CancellationToken cancellationToken = default)
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(_cluster.ConfPath, "client.admin"));
        return _cluster.Has(DevServices.Web)
            ? (await admin.Web.CreateLoginLinkAsync(cancellationToken: cancellationToken)).Url
            : null;
    }

    /// <summary>Gets the state of each process.</summary>
    public DevClusterStatus GetStatus() =>
        new(
            _cluster.RootDirectory,
            _cluster.ConfPath,
            _cluster.Fsid,
            [
                .. from daemon in _cluster.Daemons
                let process = daemon.IsAlive ? ProcessStat.Read(daemon.Pid) : null
                let state = process is { } p ? (p.State == 'T' ? DevDaemonState.Frozen : DevDaemonState.Running)
                : daemon.Pid == 0 ? DevDaemonState.NeverStarted
                : DevDaemonState.Dead
                select new DevDaemonStatus(
                    daemon.Name,
                    process is null ? 0 : daemon.Pid,
                    state,
                    process?.CpuSeconds ?? 0,
                    process?.ResidentBytes ?? 0,
                    _cluster.GetLogPath(daemon)
                ),
            ]
        );

    /// <summary>Starts those of the daemons that are not running.</summary>
    /// <param name="wait">Whether to return only when they are ready.</param>
    public async Task StartAsync(
        IEnumerable<string> names,
        bool wait = true,
        CancellationToken cancellationToken = default
    ) =>
        _cluster = wait
            ? await new DevLauncher(null, Time).StartStoppedDaemonsAsync(_cluster, Select(names), cancellationToken)
            : DevLauncher.StartIfStopped(_cluster, Select(names));

    /// <summary>Stops daemons with SIGTERM.</summary>
    /// <returns>The daemons that did not stop in time and had to be killed.</returns>
    public async Task<IReadOnlyList<string>> StopAsync(
        IEnumerable<string> names,
        CancellationToken cancellationToken = default
    ) => [.. (await DevDaemonStopper.StopAsync(Select(names), Time, cancellationToken)).Select(static d => d.Name)];

    /// <summary>Kills daemons with SIGKILL. This is deliberate, so it is not reported as a crash.</summary>
    public async Task KillAsync(IEnumerable<string> names, CancellationToken cancellationToken = default)
    {
        DevDaemon[] daemons = Select(names);
        await DevDaemonStopper.KillAsync(daemons, Time, cancellationToken);
        Array.ForEach([.. daemons.Select(_cluster.GetDataDirectory).Where(Directory.Exists)], CrashMarker.Remove);
    }

    /// <summary>Suspends daemons with SIGSTOP, or resumes them with SIGCONT.</summary>
    /// <exception cref="AdminException">A daemon is not running.</exception>
    public void SetFrozen(IEnumerable<string> names, bool isFrozen)
    {
        if (Select(names).FirstOrDefault(d => !Signal.Send(d, isFrozen ? Signal.Stop : Signal.Continue)) is { } stopped)
        {
            throw new AdminException(ErrorCode.Unavailable, $"{stopped.Name} is not running");
        }
    }

    /// <summary>Adds an OSD or a monitor, and returns its name when it is up.</summary>
    public async Task<string> AddDaemonAsync(bool isMonitor, CancellationToken cancellationToken = default)
    {
        (DevCluster cluster, IDisposable clusterLock) = _cluster.LockAndReload();
        using (clusterLock)
        {
            DevLauncher launcher = new(null, Time);
            _cluster = await (
                isMonitor
                    ? launcher.AddMonitorAsync(cluster, cancellationToken)
                    : launcher.AddOsdAsync(cluster, cancellationToken)
            );
            return (isMonitor ? _cluster.Monitors : _cluster.Osds).Last().Name;
        }
    }

    /// <summary>Stops all daemons.</summary>
    /// <param name="purge">
    /// Whether to remove the directory. If null, it is removed unless the caller of <see cref="UpAsync"/> chose it.
    /// </param>
    /// <returns>Whether the directory was removed, and the daemons that had to be killed.</returns>
    public async Task<(bool Removed, IReadOnlyList<string> Killed)> DownAsync(
        bool? purge = null,
        CancellationToken cancellationToken = default
    )
    {
        // OSDs stop before the monitors, because they need the monitors to mark them down.
        string[] killed =
        [
            .. await StopAsync(
                _cluster.Daemons.Where(static d => d.IsService).Select(static d => d.Name),
                cancellationToken
            ),
            .. await StopAsync(["osds"], cancellationToken),
            .. await StopAsync(["mons"], cancellationToken),
        ];
        purge ??= _cluster.OwnsDirectory;
        if (purge.Value)
        {
            DevClusterPointerFile.RemoveIfPointsTo(_cluster);
            Directory.Delete(_cluster.RootDirectory, recursive: true);
        }

        return (purge.Value, killed);
    }

    private static DevCluster? Find(string? directory) =>
        directory is null ? DevClusterPointerFile.Find() : DevCluster.TryLoad(Path.GetFullPath(directory));

    private static async Task<DevCluster> CreateAsync(
        DevLauncher launcher,
        DevClusterOptions options,
        CancellationToken cancellationToken
    )
    {
        IPAddress address =
            options.Address is null ? DevConfigWriter.PickRandomLoopbackAddress()
            : IPAddress.TryParse(options.Address, out IPAddress? ip)
            && ip.AddressFamily == AddressFamily.InterNetwork
            && IPAddress.IsLoopback(ip)
                ? ip
            : throw new AdminException(
                ErrorCode.InvalidArgument,
                $"'{options.Address}' is not an IPv4 loopback address: use an address in 127.0.0.0/8"
            );
        Guid fsid = Guid.NewGuid();
        string directory = Path.GetFullPath(
            options.Directory ?? Path.Combine(ConfigFileLocator.StateDirectory, $"dev-{$"{fsid}"[..8]}")
        );
        if (Directory.Exists(directory) && Directory.EnumerateFileSystemEntries(directory).Any())
        {
            throw new AdminException(
                ErrorCode.NotEmpty,
                $"{directory} is not empty and does not contain a dev cluster; choose another directory"
            );
        }

        Directory.CreateDirectory(directory, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        DevDaemon[] daemons =
        [
            .. Enumerable
                .Range(0, options.Monitors)
                .Select(static i => new DevDaemon { Name = $"mon.{(char)('a' + i)}" }),
            .. Enumerable.Range(0, options.Osds).Select(static i => new DevDaemon { Name = $"osd.{i}" }),
        ];
        DevCluster cluster = new()
        {
            RootDirectory = directory,
            Fsid = fsid,
            OwnsDirectory = options.Directory is null,
            Daemons = daemons,
        };
        try
        {
            return await launcher.CreateClusterAsync(cluster, address, [.. options.Settings ?? []], cancellationToken);
        }
        catch (Exception) when (DevCluster.TryLoad(directory) is { } started)
        {
            // The logs are kept.
            await DevDaemonStopper.KillAsync(started.Daemons, Time, CancellationToken.None);
            File.Delete(Path.Combine(directory, "dev.json"));
            throw;
        }
    }

    private DevDaemon[] Select(IEnumerable<string> names) =>
        [
            .. names
                .SelectMany(name =>
                    name switch
                    {
                        "all" => _cluster.Daemons,
                        "osds" => _cluster.Osds,
                        "mons" => _cluster.Monitors,
                        _ => [_cluster.GetDaemon(name)],
                    }
                )
                .Distinct(),
        ];
}

using System.Net;
using System.Net.Sockets;
using Cairn.Admin;
using Cairn.Admin.Web;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Linux;

namespace Cairn.Dev;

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
    public static DevClusterAdmin Open(string? directory = null)
    {
        DevCluster? cluster = Find(directory);
        if (cluster is null)
        {
            string message = directory is null
                ? "no dev cluster found; run 'cairn dev up' to start one"
                : $"no dev cluster found in {directory}";
            throw new AdminException(ErrorCode.DevClusterNotFound, message);
        }

        return new DevClusterAdmin(cluster);
    }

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
        List<string> services = GetRequestedServices(options);
        DevLauncher launcher = new(notify, Time);
        DevCluster? cluster = Find(options.Directory);
        if (cluster is null)
        {
            cluster = await CreateAsync(launcher, options, cancellationToken);
        }
        else
        {
            ThrowIfAlreadyRunning(cluster, services);
            cluster = await launcher.StartStoppedDaemonsAsync(cluster, cluster.Daemons, cancellationToken);
        }

        MakeDefaultUnlessOneIsRunning(cluster);
        cluster = await AddMissingServicesAsync(launcher, cluster, services, cancellationToken);
        return new DevClusterAdmin(cluster);
    }

    /// <summary>Writes the file that names the default cluster, unless the cluster that it names is running.</summary>
    private static void MakeDefaultUnlessOneIsRunning(DevCluster cluster)
    {
        if (DevClusterPointerFile.FindRunning() is null)
        {
            DevClusterPointerFile.Write(cluster);
        }
    }

    /// <summary>
    /// Creates a link that logs the administrator in to the web console, or returns null if there is none.
    /// </summary>
    public async Task<string?> CreateLoginLinkAsync(CancellationToken cancellationToken = default)
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(_cluster.ConfPath, "client.admin"));
        if (!_cluster.Has(DevServices.Web))
        {
            return null;
        }

        LoginLink link = await admin.Web.CreateLoginLinkAsync(
            DevServices.GetWebUrl(_cluster),
            cancellationToken: cancellationToken
        );
        return link.Url;
    }

    /// <summary>Gets the state of each process.</summary>
    public DevClusterStatus GetStatus() =>
        new(_cluster.RootDirectory, _cluster.ConfPath, _cluster.Fsid, [.. _cluster.Daemons.Select(GetDaemonStatus)]);

    /// <summary>Starts those of the daemons that are not running.</summary>
    /// <param name="wait">Whether to return only when they are ready.</param>
    public async Task StartAsync(
        IEnumerable<string> names,
        bool wait = true,
        CancellationToken cancellationToken = default
    )
    {
        DevDaemon[] daemons = Select(names);
        if (wait)
        {
            DevLauncher launcher = new(notify: null, Time);
            _cluster = await launcher.StartStoppedDaemonsAsync(_cluster, daemons, cancellationToken);
        }
        else
        {
            _cluster = DevLauncher.StartIfStopped(_cluster, daemons);
        }
    }

    /// <summary>Stops daemons with SIGTERM.</summary>
    /// <returns>The daemons that did not stop in time and had to be killed.</returns>
    public async Task<IReadOnlyList<string>> StopAsync(
        IEnumerable<string> names,
        CancellationToken cancellationToken = default
    )
    {
        IReadOnlyList<DevDaemon> killed = await DevDaemonStopper.StopAsync(Select(names), Time, cancellationToken);
        return [.. killed.Select(static d => d.Name)];
    }

    /// <summary>Kills daemons with SIGKILL. This is deliberate, so it is not reported as a crash.</summary>
    public async Task KillAsync(IEnumerable<string> names, CancellationToken cancellationToken = default)
    {
        DevDaemon[] daemons = Select(names);
        await DevDaemonStopper.KillAsync(daemons, Time, cancellationToken);

        string[] dataDirectories = [.. daemons.Select(_cluster.GetDataDirectory).Where(Directory.Exists)];
        foreach (string directory in dataDirectories)
        {
            CrashMarker.Remove(directory);
        }
    }

    /// <summary>Suspends daemons with SIGSTOP, or resumes them with SIGCONT.</summary>
    /// <exception cref="AdminException">A daemon is not running.</exception>
    public void SetFrozen(IEnumerable<string> names, bool isFrozen)
    {
        int signal = isFrozen ? Signal.Stop : Signal.Continue;
        foreach (DevDaemon daemon in Select(names))
        {
            bool wasSent = daemon.SendSignal(signal);
            if (!wasSent)
            {
                throw new AdminException(ErrorCode.Unavailable, $"{daemon.Name} is not running");
            }
        }
    }

    /// <summary>Adds an OSD or a monitor, and returns its name when it is up.</summary>
    public async Task<string> AddDaemonAsync(bool isMonitor, CancellationToken cancellationToken = default)
    {
        (DevCluster cluster, IDisposable clusterLock) = _cluster.LockAndReload();
        using (clusterLock)
        {
            DevLauncher launcher = new(notify: null, Time);
            if (isMonitor)
            {
                _cluster = await launcher.AddMonitorAsync(cluster, cancellationToken);
                return _cluster.Monitors.Last().Name;
            }

            _cluster = await launcher.AddOsdAsync(cluster, cancellationToken);
            return _cluster.Osds.Last().Name;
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
        // OSDs stop before the monitors, because they need the monitors to mark them down. The names "osds" and "mons"
        // select all daemons of that type.
        IEnumerable<string> services = _cluster.Daemons.Where(static d => d.IsService).Select(static d => d.Name);
        IReadOnlyList<string> killedServices = await StopAsync(services, cancellationToken);
        IReadOnlyList<string> killedOsds = await StopAsync(["osds"], cancellationToken);
        IReadOnlyList<string> killedMonitors = await StopAsync(["mons"], cancellationToken);
        string[] killed = [.. killedServices, .. killedOsds, .. killedMonitors];

        bool shouldRemove = purge ?? _cluster.OwnsDirectory;
        if (shouldRemove)
        {
            DevClusterPointerFile.RemoveIfPointsTo(_cluster);
            Directory.Delete(_cluster.RootDirectory, recursive: true);
        }

        return (shouldRemove, killed);
    }

    private static DevCluster? Find(string? directory) =>
        directory is null ? DevClusterPointerFile.Find() : DevCluster.TryLoad(Path.GetFullPath(directory));

    private static List<string> GetRequestedServices(DevClusterOptions options)
    {
        List<string> services = [];
        if (options.S3)
        {
            services.Add(DevServices.S3);
        }

        if (options.Web)
        {
            services.Add(DevServices.Web);
        }

        return services;
    }

    private static void ThrowIfAlreadyRunning(DevCluster cluster, List<string> services)
    {
        if (cluster.Daemons.All(static d => d.IsAlive) && services.All(cluster.Has))
        {
            throw new AdminException(
                ErrorCode.DevClusterRunning,
                $"a dev cluster is already running in {cluster.RootDirectory}; "
                    + "stop it with 'cairn dev down', or use --dir to create another"
            );
        }
    }

    /// <summary>Sets up and starts those of the services that the cluster does not have yet.</summary>
    private static async Task<DevCluster> AddMissingServicesAsync(
        DevLauncher launcher,
        DevCluster cluster,
        List<string> services,
        CancellationToken cancellationToken
    )
    {
        foreach (string service in services)
        {
            if (cluster.Has(service))
            {
                continue;
            }

            await DevServices.SetUpAsync(cluster, service, cancellationToken);
            DevDaemon daemon = new() { Name = service };
            cluster = await launcher.StartStoppedDaemonsAsync(cluster, [daemon], cancellationToken);
        }

        return cluster;
    }

    /// <summary>
    /// Creates and starts a cluster in a new or empty directory. If that fails, the daemons that have been started are
    /// killed.
    /// </summary>
    private static async Task<DevCluster> CreateAsync(
        DevLauncher launcher,
        DevClusterOptions options,
        CancellationToken cancellationToken
    )
    {
        IPAddress address = options.Address is null
            ? DevConfigWriter.PickRandomLoopbackAddress()
            : ParseLoopbackAddress(options.Address);
        DevCluster cluster = CreateEmptyCluster(options);

        try
        {
            return await launcher.CreateClusterAsync(cluster, address, [.. options.Settings ?? []], cancellationToken);
        }
        catch (Exception) when (DevCluster.TryLoad(cluster.RootDirectory) is { } partlyStarted)
        {
            // The filter has loaded dev.json, which lists the processes that have been started. That file is then
            // deleted, so that the directory no longer counts as a cluster but keeps the daemons' logs.
            await DevDaemonStopper.KillAsync(partlyStarted.Daemons, Time, CancellationToken.None);
            File.Delete(Path.Combine(cluster.RootDirectory, "dev.json"));
            throw;
        }
    }

    /// <summary>Creates the directory of a new cluster, and chooses the cluster's ID and daemons.</summary>
    private static DevCluster CreateEmptyCluster(DevClusterOptions options)
    {
        Guid fsid = Guid.NewGuid();
        string shortFsid = fsid.ToString()[..8];
        string directory = Path.GetFullPath(
            options.Directory ?? Path.Combine(ConfigFileLocator.StateDirectory, $"dev-{shortFsid}")
        );
        CreateEmptyPrivateDirectory(directory);

        return new DevCluster
        {
            RootDirectory = directory,
            Fsid = fsid,
            OwnsDirectory = options.Directory is null,
            Daemons = ListInitialDaemons(options),
        };
    }

    /// <summary>
    /// Creates a directory that only its owner can access. An existing one is accepted if it is empty.
    /// </summary>
    private static void CreateEmptyPrivateDirectory(string directory)
    {
        if (Directory.Exists(directory) && Directory.EnumerateFileSystemEntries(directory).Any())
        {
            throw new AdminException(
                ErrorCode.NotEmpty,
                $"{directory} is not empty and does not contain a dev cluster; choose another directory"
            );
        }

        Directory.CreateDirectory(directory, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
    }

    /// <summary>Names the daemons of a new cluster: mon.a, mon.b and so on, and then osd.0, osd.1 and so on.</summary>
    private static DevDaemon[] ListInitialDaemons(DevClusterOptions options)
    {
        IEnumerable<string> monitorNames = Enumerable
            .Range(0, options.Monitors)
            .Select(static i => $"mon.{(char)('a' + i)}");
        IEnumerable<string> osdNames = Enumerable.Range(0, options.Osds).Select(static i => $"osd.{i}");
        return [.. monitorNames.Concat(osdNames).Select(static name => new DevDaemon { Name = name })];
    }

    private static IPAddress ParseLoopbackAddress(string text)
    {
        if (!IPAddress.TryParse(text, out IPAddress? address) || !IsIPv4Loopback(address))
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"'{text}' is not an IPv4 loopback address: use an address in 127.0.0.0/8"
            );
        }

        return address;
    }

    private static bool IsIPv4Loopback(IPAddress address) =>
        address.AddressFamily == AddressFamily.InterNetwork && IPAddress.IsLoopback(address);

    private DevDaemonStatus GetDaemonStatus(DevDaemon daemon)
    {
        string log = _cluster.GetLogPath(daemon);
        ProcessStat? stat = daemon.IsAlive ? ProcessStat.Read(daemon.Pid) : null;
        if (stat is null)
        {
            DevDaemonState stoppedState = daemon.Pid == 0 ? DevDaemonState.NeverStarted : DevDaemonState.Dead;
            return new DevDaemonStatus(daemon.Name, Pid: 0, stoppedState, CpuSeconds: 0, ResidentBytes: 0, log);
        }

        ProcessStat process = stat.Value;
        DevDaemonState state = process.IsFrozen ? DevDaemonState.Frozen : DevDaemonState.Running;
        return new DevDaemonStatus(daemon.Name, daemon.Pid, state, process.CpuSeconds, process.ResidentBytes, log);
    }

    private DevDaemon[] Select(IEnumerable<string> names) => [.. names.SelectMany(GetMatchingDaemons).Distinct()];

    private IEnumerable<DevDaemon> GetMatchingDaemons(string name) =>
        name switch
        {
            "all" => _cluster.Daemons,
            "osds" => _cluster.Osds,
            "mons" => _cluster.Monitors,
            _ => [_cluster.GetDaemon(name)],
        };
}

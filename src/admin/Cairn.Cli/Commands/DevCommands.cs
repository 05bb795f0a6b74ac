using Cairn.Admin;
using Cairn.Cli.Shell;
using Cairn.Dev;

namespace Cairn.Cli.Commands;

/// <summary>`cairn dev`.</summary>
internal static class DevCommands
{
    private static Parameter<string> Directory =>
        LocalPath(
            "--dir -d DIR",
            "Dev cluster directory. Default: the directory of the dev cluster running on this host."
        );

    /// <summary>The cluster specified by --dir, --conf or $CAIRN_CONF, or else the default cluster.</summary>
    private static Parameter<DevClusterAdmin> Cluster
    {
        get
        {
            Parameter<string> directory = Directory;
            return Combine([directory], cli => DevClusterAdmin.Open(directory.Get(cli) ?? GetConfigDirectory(cli)));
        }
    }

    private static Parameter<int> MonitorCount =>
        Value("--mons", "Number of monitors: 1, 3 or 5.", ParseMonitorCount).Default(3);

    private static Parameter<DevClusterOptions> UpOptions
    {
        get
        {
            var monitors = MonitorCount;
            var osds = Integer(
                "--osds",
                "Number of OSDs. Each is placed on its own CRUSH host.",
                defaultValue: 4,
                min: 0,
                max: 64
            );
            var directory = Directory;
            var address = Text(
                "--address IP",
                "Loopback address that the daemons listen on. Default: a random address in 127.0.0.0/8."
            );
            var settings = Texts(
                "--set NAME=VALUE",
                "Set a configuration option for the new cluster. Can be repeated."
            );
            var s3 = Flag("--s3", "Also start an S3 gateway, and create a user for it.");
            var noWeb = Flag("--no-web", "Do not start the web console.");

            return Combine([monitors, osds, directory, address, settings, s3, noWeb], cli => new DevClusterOptions(
                directory.Get(cli),
                monitors.Get(cli),
                osds.Get(cli),
                address.Get(cli),
                ParseSettings(settings.Get(cli)),
                S3: s3.Get(cli),
                Web: !noWeb.Get(cli)
            ));
        }
    }

    private static Parameter<string[]> Names =>
        Texts("name", "Daemon names, such as osd.2 or mon.a, or one of 'all', 'osds' and 'mons'.");

    public static Command Create() =>
        Group(
            "dev",
            "Run a local cluster for development and testing.",
            DefineUp(),
            DefineStatus(),
            DefineDown(),
            DefineStart(),
            DefineStop(),
            DefineKill(),
            DefineSignal("freeze", "Suspend daemons with SIGSTOP to simulate a hang.", isFrozen: true),
            DefineSignal("thaw", "Resume suspended daemons with SIGCONT.", isFrozen: false),
            DefineAdd("add-osd", "Add an OSD and wait until it is up.", isMonitor: false),
            DefineAdd(
                "add-mon",
                "Add a monitor and wait until it joins the quorum. Use 'cairn mon rm' to remove one.",
                isMonitor: true
            )
        );

    private static Command DefineUp() =>
        Define("up", "Start a dev cluster and wait until all its daemons are up.", UpOptions, UpAsync);

    private static async Task UpAsync(Invocation cli, DevClusterOptions options)
    {
        long started = cli.Time.GetTimestamp();
        Action<string>? reportProgress = cli.IsJson ? null : cli.Output.WriteLine;
        DevClusterAdmin cluster = await DevClusterAdmin.UpAsync(options, reportProgress, cli.Token);

        string? loginLink = null;
        if (options.Web && !cli.IsJson)
        {
            loginLink = await cluster.CreateLoginLinkAsync(cli.Token);
        }

        DevClusterStatus status = cluster.GetStatus();
        TimeSpan elapsed = cli.Time.GetElapsedTime(started);
        await cli.Show(status, _ => FormatWelcome(cluster, status, elapsed, loginLink));
    }

    /// <summary>
    /// Formats the text that `cairn dev up` prints: some commands to try, and the link to the web console if there is
    /// one.
    /// </summary>
    private static IEnumerable<string> FormatWelcome(
        DevClusterAdmin cluster,
        DevClusterStatus status,
        TimeSpan elapsed,
        string? loginLink
    )
    {
        List<string> lines = [$"cluster started in {FormatDuration(elapsed)}\n"];
        if (cluster.IsDefault)
        {
            lines.Add("The cairn command uses this cluster automatically. Try:");
        }
        else
        {
            lines.Add($"Another dev cluster is running. To use this one, first run:  export CAIRN_CONF={status.Conf}");
        }

        string logDirectory = Path.Combine(status.Directory, "log");
        lines.Add("  cairn status");
        lines.Add("  cairn pool create mine && cairn put -p mine FILE && cairn ls -p mine");
        lines.Add($"  cairn dev kill osd.0           # logs: {logDirectory}");

        string? s3Script = cluster.S3Environment;
        if (s3Script is not null)
        {
            lines.Add($"  . {s3Script} && aws s3 mb s3://mine");
        }

        lines.Add("  cairn dev down");

        if (loginLink is not null)
        {
            string consoleUrl = loginLink.Split('#')[0];
            lines.Add(
                $"\nThe web console is at {consoleUrl}. This link logs you in once; 'cairn web login' creates another:"
            );
            lines.Add(loginLink);
        }

        return lines;
    }

    private static Command DefineStatus() =>
        Define(
            "status",
            "Show the processes of the dev cluster. Exits with a nonzero status if any process is not running.",
            Cluster,
            ShowStatus
        );

    private static Task ShowStatus(Invocation cli, DevClusterAdmin cluster)
    {
        DevClusterStatus status = cluster.GetStatus();
        cli.HasFailed = status.Daemons.Any(static daemon => daemon.State != DevDaemonState.Running);
        return cli.Show(status, FormatStatus);
    }

    private static IEnumerable<string> FormatStatus(DevClusterStatus status)
    {
        IEnumerable<string> table = TextTable.Format("NAME|STATE|>PID|>CPU|>RSS|LOG", status.Daemons, GetCells);
        return [$"{status.Fsid} in {status.Directory}", .. table];
    }

    private static object?[] GetCells(DevDaemonStatus daemon) =>
        [
            daemon.Name,
            Invocation.GetName(daemon.State),
            daemon.Pid == 0 ? "" : daemon.Pid,
            $"{daemon.CpuSeconds:0.00}s",
            FormatBytes(daemon.ResidentBytes),
            daemon.Log,
        ];

    private static Command DefineDown() =>
        Define(
            "down",
            "Stop the dev cluster.",
            Cluster,
            Flag(
                "--purge",
                "Remove the cluster's directory and all its data. This is the default unless 'dev up' was given --dir."
            ),
            Flag("--keep", "Keep the cluster's directory, so that 'cairn dev up' restarts the same cluster."),
            DownAsync
        );

    /// <summary>
    /// Stops the dev cluster, and reports whether its directory was removed. --keep overrides --purge.
    /// </summary>
    private static async Task DownAsync(Invocation cli, DevClusterAdmin cluster, bool purge, bool keep)
    {
        bool? removeDirectory = ShouldRemoveDirectory(purge, keep);
        (bool removed, IReadOnlyList<string> killed) = await cluster.DownAsync(removeDirectory, cli.Token);
        if (killed.Count > 0)
        {
            cli.Error.Write($"cairn: {FormatKilled(killed)}\n");
        }

        DevClusterStatus status = cluster.GetStatus();
        string message = removed
            ? $"stopped the dev cluster and removed {status.Directory}"
            : $"stopped the dev cluster; its data remains in {status.Directory}";
        await cli.Show(status, _ => [message]);
    }

    /// <summary>Decides from --purge and --keep whether the dev cluster's directory is removed.</summary>
    /// <returns>Null for the default, which removes it unless the user chose it with 'dev up --dir'.</returns>
    private static bool? ShouldRemoveDirectory(bool purge, bool keep)
    {
        if (keep)
        {
            return false;
        }

        return purge ? true : null;
    }

    private static Command DefineStart() =>
        Define(
            "start",
            "Start daemons that are not running.",
            Names,
            Cluster,
            Flag("--no-wait", "Do not wait for the daemons to become ready."),
            (cli, names, cluster, noWait) => cluster.StartAsync(names, !noWait, cli.Token)
        );

    private static Command DefineStop() => Define("stop", "Stop daemons with SIGTERM.", Names, Cluster, StopAsync);

    private static async Task StopAsync(Invocation cli, string[] names, DevClusterAdmin cluster)
    {
        IReadOnlyList<string> killed = await cluster.StopAsync(names, cli.Token);
        if (killed.Count > 0)
        {
            throw new AdminException(ErrorCode.TimedOut, FormatKilled(killed));
        }
    }

    private static Command DefineKill() =>
        Define(
            "kill",
            "Kill daemons with SIGKILL to simulate a crash. No crash report is generated.",
            Names,
            Cluster,
            (cli, names, cluster) => cluster.KillAsync(names, cli.Token)
        );

    private static Command DefineSignal(string name, string description, bool isFrozen) =>
        Define(name, description, Names, Cluster, (_, names, cluster) =>
            Task.Run(() => cluster.SetFrozen(names, isFrozen))
        );

    private static Command DefineAdd(string name, string description, bool isMonitor) =>
        Define(name, description, Cluster, (cli, cluster) => AddDaemonAsync(cli, cluster, isMonitor));

    private static async Task AddDaemonAsync(Invocation cli, DevClusterAdmin cluster, bool isMonitor)
    {
        string added = await cluster.AddDaemonAsync(isMonitor, cli.Token);
        await cli.Show(cluster.GetStatus(), _ => [added]);
    }

    /// <summary>Returns the directory of the file given by --conf or $CAIRN_CONF, or null if neither is set.</summary>
    private static string? GetConfigDirectory(Invocation cli)
    {
        string? configFile = cli.ConfOption ?? ClusterDiscovery.EnvironmentConfigFile;
        return configFile is null ? null : Path.GetDirectoryName(Path.GetFullPath(configFile));
    }

    /// <summary>
    /// Rejects an even number of monitors, which tolerates no more failures than the odd number below it.
    /// </summary>
    private static int ParseMonitorCount(string text) =>
        text switch
        {
            "1" => 1,
            "3" => 3,
            "5" => 5,
            _ => throw Usage($"invalid value '{text}' for --mons: expected 1, 3 or 5"),
        };

    private static string FormatKilled(IEnumerable<string> names) =>
        $"{string.Join(", ", names)} did not stop in time and had to be killed";
}

using Cairn.Admin;
using Cairn.Admin.Dev;
using Cairn.Cli.Shell;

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
            return Combine([directory], cli =>
                DevClusterAdmin.Open(
                    directory.Get(cli)
                        ?? (
                            (cli.ConfOption ?? ClusterDiscovery.EnvironmentConfigFile) is { } conf
                                ? Path.GetDirectoryName(Path.GetFullPath(conf))
                                : null
                        )
                )
            );
        }
    }

    private static Parameter<(bool S3, bool Web)> Services
    {
        get
        {
            Parameter<bool> s3 = Flag("--s3", "Also start an S3 gateway, and create a user for it.");
            Parameter<bool> noWeb = Flag("--no-web", "Do not start the web console.");
            return Combine([s3, noWeb], cli => (s3.Get(cli), !noWeb.Get(cli)));
        }
    }

    private static Parameter<string[]> Names =>
        Texts("name", "Daemon names, such as osd.2 or mon.a, or one of 'all', 'osds' and 'mons'.");

    public static Command Create() =>
        Group(
            "dev",
            "Run a local cluster for development and testing.",
            Define(
                "up",
                "Start a dev cluster and wait until all its daemons are up.",
                // An even number of monitors tolerates no more failures than the odd number below it.
                Value("--mons", "Number of monitors: 1, 3 or 5.", static n =>
                        n is "1" or "3" or "5"
                            ? n[0] - '0'
                            : throw Usage($"invalid value '{n}' for --mons: expected 1, 3 or 5")
                    )
                    .Default(3),
                Integer("--osds", "Number of OSDs. Each is placed on its own CRUSH host.", 4, 0, 64),
                Directory,
                Text(
                    "--address IP",
                    "Loopback address that the daemons listen on. Default: a random address in 127.0.0.0/8."
                ),
                Texts("--set NAME=VALUE", "Set a configuration option for the new cluster. Can be repeated."),
                Services,
                (cli, mons, osds, directory, address, set, with) =>
                    UpAsync(
                        cli,
                        new DevClusterOptions(directory, mons, osds, address, ParseSettings(set), with.S3, with.Web)
                    )
            ),
            Define(
                "status",
                "Show the processes of the dev cluster. Exits with a nonzero status if any process is not running.",
                Cluster,
                (cli, cluster) =>
                {
                    DevClusterStatus status = cluster.GetStatus();
                    cli.HasFailed = status.Daemons.Any(static d => d.State != DevDaemonState.Running);
                    return cli.Show(status, static s =>
                        TextTable
                            .Format("NAME|STATE|>PID|>CPU|>RSS|LOG", s.Daemons, d =>
                                [
                                    d.Name,
                                    Invocation.GetName(d.State),
                                    d.Pid == 0 ? "" : d.Pid,
                                    $"{d.CpuSeconds:0.00}s",
                                    FormatBytes(d.ResidentBytes),
                                    d.Log,
                                ]
                            )
                            .Prepend($"{s.Fsid} in {s.Directory}")
                    );
                }
            ),
            Define(
                "down",
                "Stop the dev cluster.",
                Cluster,
                Flag(
                    "--purge",
                    "Remove the cluster's directory and all its data. This is the default unless 'dev up' was given --dir."
                ),
                Flag("--keep", "Keep the cluster's directory, so that 'cairn dev up' restarts the same cluster."),
                async (cli, cluster, purge, keep) =>
                {
                    (bool removed, IReadOnlyList<string> killed) = await cluster.DownAsync(
                        keep ? false
                            : purge ? true
                            : null,
                        cli.Token
                    );
                    cli.Error.Write(killed.Count > 0 ? $"cairn: {FormatKilled(killed)}\n" : "");
                    await cli.Show(cluster.GetStatus(), s =>
                        [
                            removed
                                ? $"stopped the dev cluster and removed {s.Directory}"
                                : $"stopped the dev cluster; its data remains in {s.Directory}",
                        ]
                    );
                }
            ),
            Define(
                "start",
                "Start daemons that are not running.",
                Names,
                Cluster,
                Flag("--no-wait", "Do not wait for the daemons to become ready."),
                (cli, names, cluster, noWait) => cluster.StartAsync(names, !noWait, cli.Token)
            ),
            Define("stop", "Stop daemons with SIGTERM.", Names, Cluster, async (cli, names, cluster) =>
                _ = await cluster.StopAsync(names, cli.Token) is [_, ..] killed
                    ? throw new AdminException(ErrorCode.TimedOut, FormatKilled(killed))
                    : 0
            ),
            Define(
                "kill",
                "Kill daemons with SIGKILL to simulate a crash. No crash report is generated.",
                Names,
                Cluster,
                (cli, names, cluster) => cluster.KillAsync(names, cli.Token)
            ),
            DefineSignal("freeze", "Suspend daemons with SIGSTOP to simulate a hang.", isFrozen: true),
            DefineSignal("thaw", "Resume suspended daemons with SIGCONT.", isFrozen: false),
            DefineAdd("add-osd", "Add an OSD and wait until it is up.", isMonitor: false),
            DefineAdd(
                "add-mon",
                "Add a monitor and wait until it joins the quorum. Use 'cairn mon rm' to remove one.",
                isMonitor: true
            )
        );

    private static Command DefineSignal(string name, string description, bool isFrozen) =>
        Define(name, description, Names, Cluster, (_, names, cluster) =>
            Task.Run(() => cluster.SetFrozen(names, isFrozen))
        );

    private static Command DefineAdd(string name, string description, bool isMonitor) =>
        Define(name, description, Cluster, async (cli, cluster) =>
        {
            string added = await cluster.AddDaemonAsync(isMonitor, cli.Token);
            await cli.Show(cluster.GetStatus(), _ => [added]);
        });

    private static string FormatKilled(IEnumerable<string> names) =>
        $"{string.Join(", ", names)} did not stop in time and had to be killed";

    private static async Task UpAsync(Invocation cli, DevClusterOptions options)
    {
        long started = cli.Time.GetTimestamp();
        DevClusterAdmin cluster = await DevClusterAdmin.UpAsync(
            options,
            cli.IsJson ? null : cli.Output.WriteLine,
            cli.Token
        );
        string? link = options.Web && !cli.IsJson ? await cluster.CreateLoginLinkAsync(cli.Token) : null;
        await cli.Show(cluster.GetStatus(), s =>
            [
                $"cluster started in {FormatDuration(cli.Time.GetElapsedTime(started))}\n",
                cluster.IsDefault
                    ? "The cairn command uses this cluster automatically. Try:"
                    : $"Another dev cluster is running. To use this one, first run:  export CAIRN_CONF={s.Conf}",
                "  cairn status",
                "  cairn pool create mine && cairn put -p mine FILE && cairn ls -p mine",
                $"  cairn dev kill osd.0           # logs: {Path.Combine(s.Directory, "log")}",
                .. cluster.S3Environment is { } script ? [$"  . {script} && aws s3 mb s3://mine"] : (string[])[],
                "  cairn dev down",
                .. link is null
                    ? (string[])[]
                    :
                    [
                        $"\nThe web console is at {link.Split('#')[0]}. This link logs you in once; 'cairn web login' creates another:",
                        link,
                    ],
            ]
        );
    }
}

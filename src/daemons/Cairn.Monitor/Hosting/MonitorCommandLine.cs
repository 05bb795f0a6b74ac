using System.CommandLine;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Rescue;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.Workers;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// The command line of cairn-mon. <c>cairn-mon --id a --conf FILE</c> runs a monitor, and the other commands create its
/// data directory.
/// </summary>
internal static class MonitorCommandLine
{
    private static readonly DaemonDescription Daemon = new("cairn-mon", "Cairn.Monitor")
    {
        FindPermanentCause = static e => e.GetBaseException() as UnsupportedFeatureLevelException,
    };

    /// <param name="launcher">Starts the workers. By default they are child processes.</param>
    public static RootCommand Build(WorkerLauncher? launcher = null)
    {
        Option<string> id = new("--id", "-i")
        {
            Description = "Monitor name, such as 'a' for [mon.a].",
            Required = true,
            Recursive = true,
        };
        Option<string> conf = Daemon.Options.Conf;
        Option<string[]> set = Daemon.Options.Set;
        conf.Recursive = true;
        set.Recursive = true;

        Command mkfs = CreateMkfsCommand(LoadConfig);
        Command setAddresses = CreateSetAddressesCommand(LoadConfig);
        Command run = new("run", "Run the monitor (default command).");
        RootCommand root = new("Run the Cairn monitor daemon, which maintains the cluster map.")
        {
            id,
            conf,
            set,
            mkfs,
            run,
            setAddresses,
        };
        foreach (Command recoveryCommand in MonitorRecoveryCommands.Create(LoadConfig, RunToolAsync))
        {
            root.Subcommands.Add(recoveryCommand);
        }

        Daemon.RunsDaemon(run, RunAsync);
        Daemon.RunsDaemon(root, RunAsync);
        root.HelpName = Daemon.Program;
        return root;

        Task RunAsync(DaemonHost host)
        {
            WorkerLauncher launch = launcher ?? WorkerProcess.CreateLauncher(host.Time);
            WorkerSettings workers = new(launch, Daemon.Options.FormatConfigArguments(host.Arguments));
            return MonitorHost.RunAsync(host, host.LoadConfig(GetEntity(host.Arguments)), workers);
        }

        CairnConfig LoadConfig(ParseResult parsed) => Daemon.Options.LoadConfig(parsed, GetEntity(parsed));

        string GetEntity(ParseResult parsed) => EntityName.Monitor(parsed.GetRequiredValue(id)).ToString();
    }

    private static Command CreateMkfsCommand(Func<ParseResult, CairnConfig> loadConfig)
    {
        Option<bool> newCluster = new("--new-cluster")
        {
            Description =
                "Create a new cluster. "
                + "Without this option, the monitor waits to receive the map from the existing monitors.",
        };
        Command command = new("mkfs", "Create the data directory of a new monitor.") { newCluster };
        command.SetAction((parsed, _) => RunToolAsync(() => CreateDirectoryAsync(parsed)));
        return command;

        Task CreateDirectoryAsync(ParseResult parsed)
        {
            MonitorSettings settings = MonitorSettings.From(loadConfig(parsed));
            bool isNewCluster = parsed.GetValue(newCluster);
            MonitorDirectory.Create(settings.DataDirectory, settings.Fsid, settings.Name, isNewCluster);
            return Task.CompletedTask;
        }
    }

    private static Command CreateSetAddressesCommand(Func<ParseResult, CairnConfig> loadConfig)
    {
        Argument<string> hosts = new("addresses")
        {
            Description = "The new hosts of the monitors, such as a=10.9.0.1,b=10.9.0.2.",
        };
        Command command = new(
            "set-addresses",
            "Give a stopped monitor the new addresses of all monitors after they have changed."
        )
        {
            hosts,
        };
        command.SetAction(
            (parsed, stop) =>
                RunToolAsync(() => SetAddressesAsync(loadConfig(parsed), parsed.GetRequiredValue(hosts), stop))
        );
        return command;
    }

    private static async Task SetAddressesAsync(CairnConfig config, string hosts, CancellationToken stop)
    {
        MonitorSettings settings = MonitorSettings.From(config);
        MonitorRelocation saved = await MonitorRelocation.SaveAsync(settings, hosts, stop);

        string list = string.Join(", ", saved.Monitors.Members.Select(static m => $"{m.Name}={m.Address}"));
        Console.WriteLine(
            $"stored the addresses {list}; run this command for the other monitors too, and then start them all"
        );
    }

    private static Task<int> RunToolAsync(Func<Task> run) =>
        Daemon.RunToolAsync(async () =>
        {
            await run();
            return 0;
        });
}

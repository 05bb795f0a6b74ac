using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Hosting;

namespace Cairn.Cli.Dev;

/// <summary>Commands that start, stop and inject failures into individual daemons of a dev cluster.</summary>
internal static class DevControlCommands
{
    private static readonly Argument<string[]> Names = new("name")
    {
        Description = "Daemon names, such as osd.2 or mon.a, or one of 'all', 'osds' and 'mons'.",
        Arity = ArgumentArity.OneOrMore,
    };

    public static Command CreateStartCommand()
    {
        Option<bool> noWait = new("--no-wait") { Description = "Do not wait for the daemons to become ready." };
        return new Command("start", "Start daemons that are not running.")
        {
            Names, DevCommands.DirectoryOption, noWait,
        }.WithAction(async (cli, cancellationToken) =>
        {
            DevCluster cluster = DevCommands.FindCluster(cli);
            if (cli.Get(noWait))
            {
                DevLauncher.StartIfStopped(cluster, SelectDaemons(cli, cluster));
            }
            else
            {
                await new DevLauncher(TextWriter.Null, cli.Time).StartStoppedDaemonsAsync(
                    cluster, SelectDaemons(cli, cluster), cancellationToken);
            }
        });
    }

    public static Command CreateStopCommand() => new Command("stop", "Stop daemons with SIGTERM.")
    {
        Names, DevCommands.DirectoryOption,
    }.WithAction(async (cli, cancellationToken) =>
    {
        IReadOnlyList<DevDaemon> killed = await DevDaemonStopper.StopAsync(
            SelectDaemons(cli, DevCommands.FindCluster(cli)), cli.Time, cancellationToken);
        if (killed.Count > 0)
        {
            throw new CliException(
                ErrorCode.TimedOut, $"{string.Join(", ", killed.Select(d => d.Name))} did not stop in time and had to be killed");
        }
    });

    public static Command CreateKillCommand() =>
        new Command("kill", "Kill daemons with SIGKILL to simulate a crash. No crash report is generated.")
    {
        Names, DevCommands.DirectoryOption,
    }.WithAction(async (cli, cancellationToken) =>
    {
        DevCluster cluster = DevCommands.FindCluster(cli);
        IReadOnlyList<DevDaemon> daemons = SelectDaemons(cli, cluster);
        await DevDaemonStopper.KillAsync(daemons, cli.Time, cancellationToken);
        foreach (string directory in daemons.Select(cluster.GetDataDirectory).Where(Directory.Exists))
        {
            CrashMarker.Remove(directory); // This was deliberate, so it is not reported as a crash.
        }
    });

    public static Command CreateFreezeCommand() =>
        CreateSignalCommand("freeze", "Suspend daemons with SIGSTOP to simulate a hang.", Signal.Stop);

    public static Command CreateThawCommand() => CreateSignalCommand("thaw", "Resume suspended daemons with SIGCONT.", Signal.Continue);

    public static Command CreateAddOsdCommand() => new Command("add-osd", "Add an OSD and wait until it is up.")
    {
        DevCommands.DirectoryOption,
    }.WithAction(async (cli, cancellationToken) =>
    {
        (DevCluster cluster, IDisposable clusterLock) = DevCommands.FindCluster(cli).LockAndReload();
        using (clusterLock)
        {
            cluster = await new DevLauncher(TextWriter.Null, cli.Time).AddOsdAsync(cluster, cancellationToken);
        }

        cli.Show(DevClusterView.From(cluster), output => output.WriteLine(cluster.Osds.Last().Name));
    });

    public static Command CreateAddMonitorCommand()
    {
        Command command = new("add-mon", "Add a monitor and wait until it joins the quorum. Use 'cairn mon rm' to remove one.")
            { DevCommands.DirectoryOption };
        return command.WithAction(async (cli, cancellationToken) =>
        {
            (DevCluster cluster, IDisposable clusterLock) = DevCommands.FindCluster(cli).LockAndReload();
            using (clusterLock)
            {
                cluster = await new DevLauncher(TextWriter.Null, cli.Time).AddMonitorAsync(cluster, cancellationToken);
            }

            cli.Show(DevClusterView.From(cluster), output => output.WriteLine(cluster.Monitors.Last().Name));
        });
    }

    private static Command CreateSignalCommand(string name, string description, int signal) =>
        new Command(name, description) { Names, DevCommands.DirectoryOption }.WithAction((cli, _) =>
        {
            foreach (DevDaemon daemon in SelectDaemons(cli, DevCommands.FindCluster(cli)))
            {
                if (!Signal.Send(daemon, signal))
                {
                    throw new CliException(ErrorCode.Unavailable, $"{daemon.Name} is not running");
                }
            }

            return Task.CompletedTask;
        });

    private static IReadOnlyList<DevDaemon> SelectDaemons(Invocation cli, DevCluster cluster) =>
        [.. cli.Get(Names).SelectMany(name => name switch
        {
            "all" => cluster.Daemons,
            "osds" => cluster.Osds,
            "mons" => cluster.Monitors,
            _ => [cluster.GetDaemon(name)],
        }).Distinct()];
}

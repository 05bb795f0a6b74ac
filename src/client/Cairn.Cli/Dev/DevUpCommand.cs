using System.CommandLine;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Dev;

/// <summary>`cairn dev up`: creates a cluster, or restarts one that was stopped or killed.</summary>
internal static class DevUpCommand
{
    private const int MaxOsds = 64;

    public static Command Create()
    {
        // An even number of monitors tolerates no more failures than the odd number below it.
        Option<int> mons = ArgumentFactory.CreateIntOption(
            "--mons", "Number of monitors: 1, 3 or 5.", 3, n => n is 1 or 3 or 5, "1, 3 or 5");
        Option<int> osds = ArgumentFactory.CreateIntOption(
            "--osds", "Number of OSDs. Each is placed on its own CRUSH host.", 4, n => n is >= 0 and <= MaxOsds, $"0 to {MaxOsds}");
        Option<string[]> settings = new("--set")
        {
            Description = "Set a configuration option for the new cluster. Can be repeated.",
            HelpName = "NAME=VALUE",
        };
        Option<string> address = new("--address")
        {
            Description = "Loopback address that the daemons listen on. Default: a random address in 127.0.0.0/8.",
            HelpName = "IP",
        };
        Command command = new("up", "Start a dev cluster and wait until all its daemons are up.")
        {
            mons, osds, DevCommands.DirectoryOption, address, settings,
        };
        return command.WithAction(async (cli, cancellationToken) =>
        {
            long started = cli.Time.GetTimestamp();
            DevLauncher launcher = new(cli.IsJson ? TextWriter.Null : cli.Output, cli.Time);
            DevCluster? old = FindStoppedCluster(cli);
            DevCluster cluster = old is null
                ? await CreateClusterAsync(
                    launcher,
                    ParseAddress(cli.Get(address)),
                    PrepareNewCluster(cli, cli.Get(mons), cli.Get(osds)),
                    SettingParser.Parse(cli.Get(settings) ?? []),
                    cancellationToken)
                : await launcher.StartStoppedDaemonsAsync(old, old.Daemons, cancellationToken);
            bool isDefault = DevClusterPointerFile.FindRunning() is not { } other || other.RootDirectory == cluster.RootDirectory;
            if (isDefault)
            {
                DevClusterPointerFile.Write(cluster);
            }

            TimeSpan elapsed = cli.Time.GetElapsedTime(started);
            cli.Show(
                DevClusterView.From(cluster),
                output =>
                {
                    output.WriteLine($"cluster started in {UnitFormatter.FormatDuration(elapsed)}");
                    output.WriteLine();
                    output.WriteLine(isDefault ? "The cairn command uses this cluster automatically. Try:"
                        : $"Another dev cluster is running. To use this one, first run:  export CAIRN_CONF={cluster.ConfPath}");
                    output.WriteLine("  cairn status");
                    output.WriteLine("  cairn pool create mine && cairn put -p mine FILE && cairn ls -p mine");
                    output.WriteLine($"  cairn dev kill osd.0           # logs: {Path.Combine(cluster.RootDirectory, "log")}");
                    output.WriteLine("  cairn dev down");
                });
        });
    }

    private static IPAddress ParseAddress(string? text) =>
        text is null ? DevConfigWriter.PickRandomLoopbackAddress()
        : IPAddress.TryParse(text, out IPAddress? ip) && ip.AddressFamily == AddressFamily.InterNetwork && IPAddress.IsLoopback(ip) ? ip
        : throw new CliException(ErrorCode.InvalidArgument, $"'{text}' is not an IPv4 loopback address: use an address in 127.0.0.0/8");

    /// <summary>Finds an existing cluster in the chosen directory that is not fully running.</summary>
    private static DevCluster? FindStoppedCluster(Invocation cli)
    {
        DevCluster? old = cli.Get(DevCommands.DirectoryOption) is { } directory
            ? DevCluster.TryLoad(Path.GetFullPath(directory))
            : DevClusterPointerFile.Find();
        if (old is not null && old.Daemons.All(d => d.IsAlive))
        {
            throw new CliException(
                ErrorCode.DevClusterRunning,
                $"a dev cluster is already running in {old.RootDirectory}; stop it with 'cairn dev down', or use --dir to create another");
        }

        return old;
    }

    private static DevCluster PrepareNewCluster(Invocation cli, int mons, int osds)
    {
        Guid fsid = Guid.NewGuid();
        string? given = cli.Get(DevCommands.DirectoryOption);
        string directory = given is null
            ? Path.Combine(ConfigFileLocator.StateDirectory, $"dev-{fsid.ToString()[..8]}")
            : Path.GetFullPath(given);
        if (Directory.Exists(directory) && Directory.EnumerateFileSystemEntries(directory).Any())
        {
            throw new CliException(
                ErrorCode.NotEmpty, $"{directory} is not empty and does not contain a dev cluster; choose another directory");
        }

        Directory.CreateDirectory(directory, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        return new DevCluster
        {
            RootDirectory = directory,
            Fsid = fsid,
            OwnsDirectory = given is null,
            Daemons =
            [
                .. Enumerable.Range(0, mons).Select(i => new DevDaemon { Name = $"mon.{(char)('a' + i)}" }),
                .. Enumerable.Range(0, osds).Select(i => new DevDaemon { Name = string.Create(CultureInfo.InvariantCulture, $"osd.{i}") }),
            ],
        };
    }

    private static async Task<DevCluster> CreateClusterAsync(
        DevLauncher launcher,
        IPAddress address,
        DevCluster cluster,
        IReadOnlyList<KeyValuePair<string, string>> settings,
        CancellationToken cancellationToken)
    {
        try
        {
            return await launcher.CreateClusterAsync(cluster, address, settings, cancellationToken);
        }
        catch (Exception)
        {
            // Kill the daemons started so far, but keep their logs.
            if (DevCluster.TryLoad(cluster.RootDirectory) is { } started)
            {
                await DevDaemonStopper.KillAsync(started.Daemons, launcher.Time, CancellationToken.None);
                File.Delete(Path.Combine(cluster.RootDirectory, "dev.json"));
            }

            throw;
        }
    }
}

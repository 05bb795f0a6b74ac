using System.CommandLine;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Dev;

/// <summary>`cairn dev up`: makes a cluster, or starts again one that was stopped or killed.</summary>
internal static class DevUpCommand
{
    private const int OsdsMax = 64;

    public static Command Create()
    {
        // An even number of monitors tolerates no more failures than the odd number below it.
        Option<int> mons = Arguments.Number("--mons", "Monitors: 1, 3 or 5.", 3, n => n is 1 or 3 or 5, "1, 3 or 5");
        Option<int> osds = Arguments.Number(
            "--osds", "OSDs, each on a host of its own in CRUSH.", 4, n => n is >= 0 and <= OsdsMax, $"0 to {OsdsMax}");
        Option<string[]> settings = new("--set")
        {
            Description = "An option of the new cluster's configuration; can be given again.",
            HelpName = "NAME=VALUE",
        };
        Option<string> address = new("--address")
        {
            Description = "Loopback address that the daemons listen on. Default: a random address in 127.0.0.0/8.",
            HelpName = "IP",
        };
        Command command = new("up", "Starts a dev cluster, and returns when all of it is up.")
        {
            mons, osds, DevCommands.Folder, address, settings,
        };
        return command.Runs(async (cli, cancellationToken) =>
        {
            long started = cli.Time.GetTimestamp();
            DevLauncher launcher = new(cli.IsJson ? TextWriter.Null : cli.Output, cli.Time);
            DevCluster? old = FindStopped(cli);
            DevCluster cluster = old is null
                ? await CreateAsync(
                    launcher,
                    ParseAddress(cli.Get(address)),
                    NewCluster(cli, cli.Get(mons), cli.Get(osds)),
                    Settings.Parse(cli.Get(settings) ?? []),
                    cancellationToken)
                : await launcher.ResumeAsync(old, old.Daemons, cancellationToken);
            bool isFound = DevPointer.FindRunning() is not { } other || other.Folder == cluster.Folder;
            if (isFound)
            {
                DevPointer.Write(cluster);
            }

            TimeSpan took = cli.Time.GetElapsedTime(started);
            cli.Show(
                DevView.Of(cluster),
                output =>
                {
                    output.WriteLine($"up in {Units.Age(took)}");
                    output.WriteLine();
                    output.WriteLine(isFound ? "`cairn` finds this cluster by itself. Try:"
                        : $"Another dev cluster runs, so first:  export CAIRN_CONF={cluster.ConfPath}");
                    output.WriteLine("  cairn status");
                    output.WriteLine("  cairn pool create mine && cairn put -p mine FILE && cairn ls -p mine");
                    output.WriteLine($"  cairn dev kill osd.0           # logs: {Path.Combine(cluster.Folder, "log")}");
                    output.WriteLine("  cairn dev down");
                });
        });
    }

    private static IPAddress ParseAddress(string? text) =>
        text is null ? DevConf.RandomAddress()
        : IPAddress.TryParse(text, out IPAddress? ip) && ip.AddressFamily == AddressFamily.InterNetwork && IPAddress.IsLoopback(ip) ? ip
        : throw new CliException(ErrorCode.InvalidArgument, $"'{text}' is not an IPv4 loopback address: use an address in 127.0.0.0/8");

    /// <summary>Finds an existing cluster in the chosen folder that is not fully running.</summary>
    private static DevCluster? FindStopped(Invocation cli)
    {
        DevCluster? old = cli.Get(DevCommands.Folder) is { } folder ? DevCluster.TryLoad(Path.GetFullPath(folder)) : DevPointer.Find();
        if (old is not null && old.Daemons.All(d => d.IsAlive))
        {
            throw new CliException(
                ErrorCode.DevClusterRunning,
                $"a dev cluster already runs in {old.Folder}: 'cairn dev down' stops it, --dir makes another beside it");
        }

        return old;
    }

    private static DevCluster NewCluster(Invocation cli, int mons, int osds)
    {
        Guid fsid = Guid.NewGuid();
        string? given = cli.Get(DevCommands.Folder);
        string folder = given is null
            ? Path.Combine(ConfigFiles.StateFolder, $"dev-{fsid.ToString()[..8]}")
            : Path.GetFullPath(given);
        if (Directory.Exists(folder) && Directory.EnumerateFileSystemEntries(folder).Any())
        {
            throw new CliException(ErrorCode.NotEmpty, $"{folder} is not empty, and no dev cluster: choose another folder");
        }

        Directory.CreateDirectory(folder, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        return new DevCluster
        {
            Folder = folder,
            Fsid = fsid,
            OwnsFolder = given is null,
            Daemons =
            [
                .. Enumerable.Range(0, mons).Select(i => new DevDaemon { Name = $"mon.{(char)('a' + i)}" }),
                .. Enumerable.Range(0, osds).Select(i => new DevDaemon { Name = string.Create(CultureInfo.InvariantCulture, $"osd.{i}") }),
            ],
        };
    }

    private static async Task<DevCluster> CreateAsync(
        DevLauncher launcher,
        IPAddress address,
        DevCluster cluster,
        IReadOnlyList<KeyValuePair<string, string>> settings,
        CancellationToken cancellationToken)
    {
        try
        {
            return await launcher.CreateAsync(cluster, address, settings, cancellationToken);
        }
        catch (Exception)
        {
            // Kill the daemons that were started so far. The logs stay.
            if (DevCluster.TryLoad(cluster.Folder) is { } started)
            {
                await DevStopper.KillAsync(started.Daemons, launcher.Time, CancellationToken.None);
                File.Delete(Path.Combine(cluster.Folder, "dev.json"));
            }

            throw;
        }
    }
}

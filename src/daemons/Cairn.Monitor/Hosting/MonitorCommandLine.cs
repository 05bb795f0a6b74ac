using System.CommandLine;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging;
using Cairn.Monitor.Rescue;
using Cairn.Monitor.State.Applying;
using Cairn.Security;

namespace Cairn.Monitor.Hosting;

/// <summary><c>cairn-mon --id a --conf FILE</c> runs a monitor; the other commands make its folder.</summary>
internal static class MonitorCommandLine
{
    public static RootCommand Build()
    {
        Option<string> id = new("--id", "-i") { Description = "The monitor's name: 'a' of [mon.a].", Required = true, Recursive = true };
        Option<string> conf = new("--conf", "-c")
        {
            Description = "The configuration file.",
            DefaultValueFactory = _ => "/etc/cairn/cairn.conf",
            Recursive = true,
        };
        Option<string[]> set = new("--set") { Description = "An option of the configuration: NAME=VALUE.", Recursive = true };

        Option<bool> founds = new("--new-cluster")
        {
            Description = "The cluster is new, too: without this the monitor waits for others that know its map.",
        };
        Command mkfs = new("mkfs", "Make the folder of a new monitor.") { founds };
        mkfs.SetAction((parsed, _) => GuardAsync(() =>
        {
            MonitorSettings settings = MonitorSettings.From(LoadFor(parsed));
            MonitorDirectory.Create(settings.DataDirectory, settings.Fsid, settings.Name, parsed.GetValue(founds));
            return Task.CompletedTask;
        }));
        Command run = new("run", "Run the monitor (the default).");
        RootCommand root = new("The Cairn monitor: keeps the cluster map.") { id, conf, set, mkfs, run };
        foreach (Command rescue in RescueCommands.Create(LoadFor, GuardAsync))
        {
            root.Subcommands.Add(rescue);
        }

        run.SetAction(Run);
        root.SetAction(Run);
        root.HelpName = "cairn-mon";
        return root;

        Task<int> Run(ParseResult parsed, CancellationToken cancellationToken) =>
            GuardAsync(() => MonitorHost.RunAsync(LoadFor(parsed), cancellationToken));

        CairnConfig LoadFor(ParseResult parsed) => Load(parsed.GetValue(id)!, parsed.GetValue(conf)!, parsed.GetValue(set) ?? []);
    }

    private static CairnConfig Load(string id, string conf, string[] set)
    {
        Dictionary<string, string> overrides = [];
        foreach (string option in set)
        {
            int equals = option.IndexOf('=', StringComparison.Ordinal);
            if (equals <= 0)
            {
                throw new ConfigException(ErrorCode.ConfigSyntax, $"--set {option}: expected NAME=VALUE");
            }

            overrides[option[..equals]] = option[(equals + 1)..];
        }

        return KnownOptions.LoadConfig(conf, EntityName.Monitor(id).ToString(), overrides);
    }

    // Prints a problem that an operator can fix as one sentence. Anything else is a bug, and shows its stack trace.
    private static async Task<int> GuardAsync(Func<Task> action)
    {
        try
        {
            await action();
            return Environment.ExitCode;
        }
        catch (Exception e) when (IsNoBug(e))
        {
            await Console.Error.WriteLineAsync(ExceptionCodes.Of(e).Format($"cairn-mon: {e.Message}"));
            return MonitorExitCode.Failed;
        }
        catch (Exception e) when (e.GetBaseException() is NewerProgramException newer)
        {
            await Console.Error.WriteLineAsync(newer.Code.Format($"cairn-mon: {newer.Message}"));
            return MonitorExitCode.Final;
        }
    }

    /// <summary>Whether the exception tells of the host or the cluster, and its sentence is all that an administrator needs.</summary>
    public static bool IsNoBug(Exception e) =>
        e is StartException or ConfigException or IdentityException or IOException or SocketException or UnauthorizedAccessException;
}

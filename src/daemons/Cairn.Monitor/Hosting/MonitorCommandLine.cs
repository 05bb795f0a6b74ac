using System.CommandLine;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Rescue;
using Cairn.Monitor.State.Applying;
using Cairn.Security;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// The command line of cairn-mon. <c>cairn-mon --id a --conf FILE</c> runs a monitor, and the other commands create its
/// data directory.
/// </summary>
internal static class MonitorCommandLine
{
    public static RootCommand Build()
    {
        Option<string> id = new("--id", "-i")
        {
            Description = "Monitor name, such as 'a' for [mon.a].",
            Required = true,
            Recursive = true,
        };
        Option<string> conf = new("--conf", "-c")
        {
            Description = "Configuration file.",
            DefaultValueFactory = _ => "/etc/cairn/cairn.conf",
            Recursive = true,
        };
        Option<string[]> set = new("--set")
        {
            Description = "Override a configuration option (NAME=VALUE).",
            Recursive = true,
        };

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
        foreach (Command recoveryCommand in MonitorRecoveryCommands.Create(LoadConfig, RunWithErrorHandlingAsync))
        {
            root.Subcommands.Add(recoveryCommand);
        }

        run.SetAction(Run);
        root.SetAction(Run);
        root.HelpName = "cairn-mon";
        return root;

        Task<int> Run(ParseResult parsed, CancellationToken cancellationToken) =>
            RunWithErrorHandlingAsync(() => MonitorHost.RunAsync(LoadConfig(parsed), cancellationToken));

        CairnConfig LoadConfig(ParseResult parsed) =>
            LoadConfigWithOverrides(
                parsed.GetRequiredValue(id),
                parsed.GetRequiredValue(conf),
                parsed.GetValue(set) ?? []
            );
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
        command.SetAction((parsed, _) => RunWithErrorHandlingAsync(() => CreateDirectoryAsync(parsed)));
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
                RunWithErrorHandlingAsync(() =>
                    SetAddressesAsync(loadConfig(parsed), parsed.GetRequiredValue(hosts), stop)
                )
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

    /// <summary>
    /// Loads a monitor's configuration file, and applies the NAME=VALUE arguments of --set on top of it.
    /// </summary>
    private static CairnConfig LoadConfigWithOverrides(string id, string configPath, string[] assignments)
    {
        Dictionary<string, string> overrides = [];
        foreach (string option in assignments)
        {
            int equalsIndex = option.IndexOf('=', StringComparison.Ordinal);
            if (equalsIndex <= 0)
            {
                throw new ConfigException(
                    ErrorCode.ConfigSyntax,
                    $"invalid --set value '{option}': expected NAME=VALUE"
                );
            }

            string name = option[..equalsIndex];
            string value = option[(equalsIndex + 1)..];
            overrides[name] = value;
        }

        return KnownOptions.LoadConfig(configPath, EntityName.Monitor(id).ToString(), overrides);
    }

    /// <summary>
    /// Runs a command and returns its exit code. A problem that an administrator can fix is printed as a one-line
    /// message. Any other exception is a bug and prints its stack trace.
    /// </summary>
    private static async Task<int> RunWithErrorHandlingAsync(Func<Task> action)
    {
        try
        {
            await action();
            return Environment.ExitCode;
        }
        catch (Exception e) when (IsOperationalError(e))
        {
            ErrorCode code = ErrorCodeMapper.FromException(e);
            await Console.Error.WriteLineAsync(code.Format($"cairn-mon: {e.Message}"));
            return MonitorExitCode.Failed;
        }
        catch (Exception e) when (e.GetBaseException() is UnsupportedFeatureLevelException newer)
        {
            await Console.Error.WriteLineAsync(newer.Code.Format($"cairn-mon: {newer.Message}"));
            return MonitorExitCode.NoRestart;
        }
    }

    /// <summary>
    /// Whether the exception describes a problem with the host or the cluster, so that its message is all that an
    /// administrator needs.
    /// </summary>
    public static bool IsOperationalError(Exception e) =>
        e
            is MonitorStartupException
                or ConfigException
                or IdentityException
                or IOException
                or SocketException
                or UnauthorizedAccessException;
}

using System.CommandLine;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;

namespace Cairn.Osd.Commands;

/// <summary>The command line of <c>cairn-osd</c>.</summary>
internal static class OsdCommandLine
{
    private static readonly Option<int> IdOption = new("--id") { Description = "OSD ID.", Required = true };
    private static readonly Option<string> ConfOption = new("--conf", "-c")
    {
        Description = "Configuration file.",
        DefaultValueFactory = static _ => "/etc/cairn/cairn.conf",
    };

    private static readonly Option<string[]> SetOption = new("--set")
    {
        Description = "Override a configuration option (NAME=VALUE).",
        AllowMultipleArgumentsPerToken = false,
    };

    public static RootCommand Build()
    {
        var root = new RootCommand("Run the Cairn object storage daemon, which stores objects on one disk.")
        {
            IdOption,
            ConfOption,
            SetOption,
        };
        root.SetAction((parsed, stopping) => RunWithErrorHandlingAsync(() => RunDaemonAsync(parsed, stopping)));

        root.Subcommands.Add(CreateMkfsCommand());
        root.Subcommands.Add(DiskCommands.CreateListCommand(ConfOption, RunWithErrorHandlingAsync));
        root.Subcommands.Add(DiskCommands.CreateIdentifyCommand(ConfOption, RunWithErrorHandlingAsync));
        root.Subcommands.Add(DiskCommands.CreateZapCommand(ConfOption, RunWithErrorHandlingAsync));

        Option[] osdOptions = [IdOption, ConfOption, SetOption];
        root.Subcommands.Add(StoreCommands.Create(osdOptions, LoadConfig, RunWithErrorHandlingAsync));
        foreach (Command command in LuksCommands.Create(osdOptions, LoadConfig, RunWithErrorHandlingAsync))
        {
            root.Subcommands.Add(command);
        }

        root.HelpName = "cairn-osd";
        return root;
    }

    private static Task<int> RunDaemonAsync(ParseResult parsed, CancellationToken stopping) =>
        RunCommand.RunAsync(LoadConfig(parsed), parsed.GetRequiredValue(IdOption), stopping);

    private static Command CreateMkfsCommand()
    {
        var uuid = new Option<Guid?>("--uuid")
        {
            Description = "UUID that the cluster assigned to the OSD. Default: a new random UUID.",
        };
        var mkfs = new Command("mkfs", "Create an empty store in the OSD's data directory.")
        {
            IdOption,
            ConfOption,
            SetOption,
            uuid,
        };
        mkfs.SetAction((parsed, _) => RunWithErrorHandlingAsync(() => RunAsync(parsed)));
        return mkfs;

        Task<int> RunAsync(ParseResult parsed) =>
            MkfsCommand.RunAsync(LoadConfig(parsed), parsed.GetRequiredValue(IdOption), parsed.GetValue(uuid));
    }

    private static CairnConfig LoadConfig(ParseResult parsed)
    {
        string? file = parsed.GetValue(ConfOption);
        int id = parsed.GetRequiredValue(IdOption);
        string[] overrides = parsed.GetValue(SetOption) ?? [];
        return KnownOptions.LoadConfig(file, $"osd.{id}", ParseOverrides(overrides));
    }

    private static IEnumerable<KeyValuePair<string, string>> ParseOverrides(string[] pairs)
    {
        foreach (string pair in pairs)
        {
            int equals = pair.IndexOf('=', StringComparison.Ordinal);
            if (equals <= 0)
            {
                throw new ConfigException(ErrorCode.ConfigSyntax, $"invalid --set value '{pair}': expected NAME=VALUE");
            }

            yield return new KeyValuePair<string, string>(pair[..equals], pair[(equals + 1)..]);
        }
    }

    /// <summary>
    /// Runs a command and returns its exit code. Operational errors are printed without a stack trace, and a
    /// cancellation counts as success.
    /// </summary>
    private static async Task<int> RunWithErrorHandlingAsync(Func<Task<int>> run)
    {
        try
        {
            return await run();
        }
        catch (Exception e) when (IsOperationalError(e))
        {
            ErrorCode code = ErrorCodeMapper.FromException(e);
            await Console.Error.WriteLineAsync(code.Format($"cairn-osd: {e.Message}"));
            return 1;
        }
        catch (OperationCanceledException)
        {
            return 0;
        }
    }

    /// <summary>
    /// Whether the exception indicates a problem with the host or cluster rather than a bug, so that its message is all
    /// that an administrator needs.
    /// </summary>
    public static bool IsOperationalError(Exception e) =>
        e
            is ConfigException
                or IdentityException
                or OsdStartException
                or MonitorException
                or IOException
                or UnauthorizedAccessException;
}

using System.CommandLine;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.State;
using Cairn.Security;

namespace Cairn.Monitor.Rescue;

/// <summary>
/// The commands that recover from the loss of monitors. Each creates the data directory of a monitor that forms a
/// quorum on its own and continues from the newest map that any OSD has. They differ in what else has survived.
/// </summary>
internal static class MonitorRecoveryCommands
{
    private static readonly Option<string[]> Osds = new("--osd")
    {
        Description =
            "Address of an OSD to query, as HOST:PORT (see osd_admin_addr). "
            + "Use this option if no OSD runs on this host. Can be repeated.",
    };

    private static readonly Option<string[]> Maps = new("--map")
    {
        Description = "File with the output of 'cairn-osd store get-osdmap' for a stopped OSD. Can be repeated.",
    };

    private static readonly Option<string[]> Skipped = new("--skip")
    {
        Description = "OSD to ignore, such as osd.3. Can be repeated.",
    };

    private static readonly Option<string[]> Trusted = new("--trust")
    {
        Description =
            "OSD or --map file to believe if it has the newest map and other sources do not, such as osd.3. "
            + "Can be repeated.",
    };

    private static readonly Option<bool> WithoutOsds = new("--without-osds")
    {
        Description = "Continue from the saved map without querying any OSD for a newer one.",
    };

    private static readonly Option<string[]> RecoveryKeys = new("--recovery-key")
    {
        Description =
            "File with the recovery key of a cluster that has encrypted OSDs or other secrets. "
            + "Can be repeated for older keys.",
    };

    private static readonly Option<bool> AllowLostSecrets = new("--allow-lost-secrets")
    {
        Description =
            "Continue although secrets or a recovery key are missing. "
            + "Encrypted OSDs may then be unable to start again, and S3 keys and backup targets may be unusable.",
    };

    private static readonly Option[] CommonOptions =
    [
        Osds,
        Maps,
        Skipped,
        Trusted,
        WithoutOsds,
        RecoveryKeys,
        AllowLostSecrets,
    ];

    /// <summary>Creates the commands that recover a lost quorum: restore, promote and rebuild.</summary>
    /// <param name="load">Loads the configuration that a command line specifies.</param>
    /// <param name="guard">Runs a command, and converts its exceptions into a message and an exit code.</param>
    public static IEnumerable<Command> Create(Func<ParseResult, CairnConfig> load, Func<Func<Task>, Task<int>> guard)
    {
        CommandFactory factory = new(load, guard);
        return [factory.CreateRestore(), factory.CreatePromote(), factory.CreateRebuild()];
    }

    private static RecoverySources ReadSources(ParseResult parsed)
    {
        string[] osds = parsed.GetValue(Osds) ?? [];
        string[] mapFiles = parsed.GetValue(Maps) ?? [];
        string[] skipped = parsed.GetValue(Skipped) ?? [];
        string[] trusted = parsed.GetValue(Trusted) ?? [];
        string[] keyFiles = parsed.GetValue(RecoveryKeys) ?? [];

        string[] mapPaths = [.. mapFiles.Select(KernelPath.ResolveParents)];
        IEnumerable<string> trustedNames = trusted.Select(name =>
            mapFiles.Contains(name) ? KernelPath.ResolveParents(name) : name
        );
        return new RecoverySources(osds, mapPaths, [.. skipped], parsed.GetValue(WithoutOsds))
        {
            RecoveryKeys = [.. keyFiles.Select(KernelPath.ResolveParents).Select(RecoveryKey.Read)],
            AllowLostSecrets = parsed.GetValue(AllowLostSecrets),
            Trusted = [.. trustedNames],
        };
    }

    private static async Task RestoreAsync(MonitorRecovery recovery, string file, CancellationToken cancellationToken)
    {
        string path = KernelPath.ResolveParents(file);
        byte[] backup = await ReadFileOrStdinAsync(path, cancellationToken);
        MonitorState saved = BackupFile.Decode(backup, path);
        await recovery.RestoreAsync(saved, cancellationToken);
    }

    private static async Task<byte[]> ReadFileOrStdinAsync(string file, CancellationToken cancellationToken)
    {
        if (file != "-")
        {
            return await File.ReadAllBytesAsync(file, cancellationToken);
        }

        await using Stream input = Console.OpenStandardInput();
        using MemoryStream bytes = new();
        await input.CopyToAsync(bytes, cancellationToken);
        return bytes.ToArray();
    }

    /// <summary>Creates the commands. They share their options, and the way in which they are run.</summary>
    private sealed class CommandFactory(Func<ParseResult, CairnConfig> load, Func<Func<Task>, Task<int>> guard)
    {
        /// <summary>The work that is specific to one command.</summary>
        private delegate Task RecoveryAction(MonitorRecovery recovery, ParseResult parsed, CancellationToken stop);

        public Command CreateRestore()
        {
            Argument<string> file = new("file")
            {
                Description = "Backup file created by 'cairn mon backup', or - for standard input.",
            };
            Command restore = new("restore", "Restore a monitor from a backup after all monitors have been lost.")
            {
                file,
            };
            Configure(restore, (recovery, parsed, stop) => RestoreAsync(recovery, parsed.GetRequiredValue(file), stop));
            return restore;
        }

        public Command CreatePromote()
        {
            Option<bool> confirm = new("--yes-i-really-mean-it")
            {
                Description = "Confirm that recent changes may be lost.",
            };
            Command promote = new(
                "promote",
                "Make a surviving monitor the only monitor after all the others have been lost."
            )
            {
                confirm,
            };
            Configure(promote, (recovery, parsed, stop) => recovery.PromoteAsync(parsed.GetValue(confirm), stop));
            return promote;
        }

        public Command CreateRebuild()
        {
            Command rebuild = new(
                "rebuild",
                "Rebuild a monitor from the OSDs' maps after all monitors have been lost."
            );
            Configure(rebuild, (recovery, _, stop) => recovery.RestoreAsync(MonitorState.Empty, stop));
            return rebuild;
        }

        /// <summary>Adds the common options to a command, and sets its action.</summary>
        private void Configure(Command command, RecoveryAction action)
        {
            foreach (Option option in CommonOptions)
            {
                command.Options.Add(option);
            }

            command.SetAction((parsed, stop) => guard(() => RunAsync(action, parsed, stop)));
        }

        private async Task RunAsync(RecoveryAction action, ParseResult parsed, CancellationToken stop)
        {
            RecoverySources sources = ReadSources(parsed);
            MonitorRecovery recovery = new(load(parsed), sources, TimeProvider.System, Console.Out);
            await action(recovery, parsed, stop);
        }
    }
}

/// <summary>The sources to search for maps.</summary>
/// <param name="Osds">The addresses of running OSDs.</param>
/// <param name="Files">The files that contain the maps of stopped OSDs.</param>
/// <param name="Skipped">The names of OSDs to ignore.</param>
/// <param name="AllowWithoutOsds">Whether to continue without a map from any OSD.</param>
internal sealed record RecoverySources(string[] Osds, string[] Files, HashSet<string> Skipped, bool AllowWithoutOsds)
{
    public RecoveryKey[] RecoveryKeys { get; init; } = [];

    /// <summary>Whether to continue although some secrets cannot be unsealed.</summary>
    public bool AllowLostSecrets { get; init; }

    /// <summary>The names of the OSDs, and the paths of the files, whose maps the administrator believes.</summary>
    public HashSet<string> Trusted { get; init; } = [];
}

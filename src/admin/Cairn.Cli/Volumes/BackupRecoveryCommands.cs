using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Backups.Locking;
using Cairn.Backups.Recovery;
using Cairn.Common;

namespace Cairn.Cli.Volumes;

/// <summary>The commands of `cairn backup` that are for disasters, and need only a location and its key.</summary>
internal static class BackupRecoveryCommands
{
    private static Parameter<string> Location =>
        Value("location", $"Location of the backups: {BackupCommands.LocationHelp}", BackupCommands.ParseLocation);

    private static Parameter<bool> DryRun => Flag("--dry-run", "Show what would be done, and change nothing.");

    private static Parameter<RecoveryOptions> Options
    {
        get
        {
            Parameter<DateTimeOffset?> at = PastTime("--at", "Restore the state at this time. Default: the newest.");
            Parameter<string[]> only = Texts(
                "--only NAME",
                "Restore only this pool, volume (POOL/NAME) or bucket (s3://NAME), and no policies. Can be repeated."
            );
            Parameter<bool> removed = Flag("--include-removed", "Also restore what the cluster had removed.");
            Parameter<Guid?> cluster = Value<Guid?>(
                "--cluster ID",
                "The lost cluster, if several have used the target."
            );
            Parameter<bool> drill = Flag(
                "--drill",
                "Restore only the data, and never write to the target, because the original cluster still uses it."
            );

            Parameter<bool> access = Flag(
                "--trust-target",
                "Also restore S3 access, the target and the backup policies, and serve the buckets. Do not use it after a theft."
            );

            return Combine([at, only, removed, cluster, drill, access], cli => new RecoveryOptions
            {
                At = at.Get(cli),
                Only = only.Get(cli),
                IncludesRemoved = removed.Get(cli),
                Cluster = cluster.Get(cli),
                IsDrill = drill.Get(cli),
                TrustsTarget = access.Get(cli),
            });
        }
    }

    public static Command DefineRecover() =>
        Define(
            "recover",
            "Restore a lost cluster's pools, volumes, buckets, S3 users and policies into this one. Can be repeated.",
            Location,
            BackupCommands.KeyFile,
            Options,
            DryRun,
            RecoverAsync
        );

    public static Command DefineRewind() =>
        Define(
            "rewind",
            "Return a target in a bucket with versioning to an earlier state, for example after an intrusion.",
            Location,
            BackupCommands.KeyFile,
            PastTime("--to", "Time to return to."),
            Flag(
                "--salvage",
                "Trust no times, and bring back every backup that still has versions, even a removed one."
            ),
            DryRun,
            RewindAsync
        );

    private static async Task RecoverAsync(
        Invocation cli,
        string url,
        string? keyFile,
        RecoveryOptions options,
        bool isDryRun
    )
    {
        if (!url.Contains('/', StringComparison.Ordinal))
        {
            throw Usage("specify the location of the backups, not the name of a target");
        }

        BackupLocation location = BackupCommands.GetLocation(url, keyFile);
        using ClusterRecovery recovery = await cli.Admin.Backups.PlanRecoveryAsync(location, options, cli.Token);

        IReadOnlyList<RecoveryStep> steps = recovery.Steps;
        if (!isDryRun)
        {
            (steps, _) = await TransferProgress.RunForResultAsync(cli, "recover", count =>
                recovery.RunAsync(count, cli.Token)
            );
        }

        cli.HasFailed = steps.Any(static step => step.State == RecoveryState.Failed);
        await cli.Show(steps, all => [.. FormatSteps(all), Summarize(all, options, isDryRun)]);
    }

    private static IEnumerable<string> FormatSteps(IReadOnlyList<RecoveryStep> steps) =>
        TextTable.Format("TYPE|NAME|BACKUP|CREATED|STATE|NOTE", steps, static step =>
            [
                Invocation.GetName(step.Kind),
                PrintableText.Sanitize(step.Name),
                step.Backup?.Id ?? "",
                BackupCommands.FormatTime(step.Backup?.Created),
                Invocation.GetName(step.State),
                PrintableText.Sanitize(step.Note),
            ]
        );

    private static string Summarize(IReadOnlyList<RecoveryStep> steps, RecoveryOptions options, bool isDryRun)
    {
        IEnumerable<string> counts = steps
            .CountBy(static step => step.State)
            .OrderBy(static count => count.Key)
            .Select(static count => $"{Invocation.GetName(count.Key)}: {count.Value}");
        string summary = string.Join(", ", counts);

        if (isDryRun)
        {
            string suspension = options.TrustsTarget ? "" : "; without --trust-target, buckets would be suspended";
            return $"{summary}{suspension}; nothing was changed";
        }

        if (steps.Any(static step => step.State == RecoveryState.Failed))
        {
            return $"{summary}; remove the causes of the failures, and repeat the command";
        }

        if (!options.TrustsTarget && !options.IsDrill)
        {
            return $"{summary}; without --trust-target, buckets stay suspended until you approve them, "
                + "S3 users get no keys, groups or stored policies, "
                + "and no backups run until you add a target and policies";
        }

        bool hasPolicies = !options.IsDrill && steps.Any(static step => step.Kind == RecoveryKind.Policy);
        return hasPolicies
            ? $"{summary}; to continue the backups, run 'cairn backup setup' and start cairn-backup"
            : summary;
    }

    private static async Task RewindAsync(
        Invocation cli,
        string url,
        string? keyFile,
        DateTimeOffset? time,
        bool salvages,
        bool isDryRun
    )
    {
        if (time.HasValue == salvages)
        {
            throw Usage("specify either --to or --salvage");
        }

        BackupLocation location = BackupCommands.GetLocation(url, keyFile);
        RewindResult result = await TargetRewinder.RunAsync(location, time, isDryRun, cli.Time, cli.Token);

        string counts = $"{result.Reinstated} reinstated, {result.Hidden} hidden, {result.Unchanged} unchanged";
        string summary = isDryRun
            ? $"a rewind would leave these objects: {counts}; nothing was changed"
            : $"rewound the target (objects: {counts}); run 'cairn backup verify' for it";

        cli.HasFailed = result.HasProblems;
        await cli.Show(result, _ => [.. result.Problems.Select(PrintableText.Sanitize), summary]);
    }
}

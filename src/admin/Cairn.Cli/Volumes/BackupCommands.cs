using Cairn.Admin.Operations;
using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Backups.Archives;
using Cairn.Cli.Commands;
using Cairn.Common;
using Cairn.Volumes;
using static Cairn.Cli.Volumes.VolumeCommands;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn backup`.</summary>
internal static class BackupCommands
{
    public const string LocationHelp =
        "a directory such as /mnt/backups, or https://HOST/BUCKET[/PREFIX] with the credentials in AWS_ACCESS_KEY_ID "
        + "and AWS_SECRET_ACCESS_KEY. AWS_REGION and AWS_CA_BUNDLE also apply.";

    private static Parameter<string> TargetName => Text("target", "Name of the target.");

    private static Parameter<string> PolicyName => Text("policy", "Name of the policy.");

    public static Parameter<string> KeyFile =>
        LocalPath(
            "--key-file FILE",
            "Encryption key for a location, or - for standard input. Create one with 'openssl rand -hex 32'."
        );

    private static Parameter<int> DutyCycle =>
        Integer(
            "--duty-cycle PERCENT",
            "Share of the time in which a backup reads from a volume that is in use.",
            BackupCatalog.DefaultDutyCycle,
            min: 1,
            max: 100
        );

    private static Parameter<bool> ReplaceTarget => Flag("--replace", "Replace all settings of an existing target.");

    private static Parameter<TargetOptions> TargetSettings
    {
        get
        {
            Parameter<int> dutyCycle = DutyCycle;
            Parameter<TimeSpan> verifyPeriod = Duration(
                "--verify-period",
                "How often the service reads all data in the target, or 0 to read only new data. Default: 30d.",
                "30d"
            );
            Parameter<bool> allowUnlocked = Flag(
                "--allow-unlocked",
                "Accept a bucket with versioning although the credentials can delete its versions."
            );

            return Combine([dutyCycle, verifyPeriod, allowUnlocked], cli => new TargetOptions
            {
                DutyCycle = dutyCycle.Get(cli),
                VerifyPeriod = verifyPeriod.Get(cli),
                AllowsUnprotectedVersions = allowUnlocked.Get(cli),
                Notify = cli.Notify,
            });
        }
    }

    /// <summary>The options that select and group the volumes of a policy. The result lacks its name and its rules.</summary>
    private static Parameter<BackupPolicy> PolicySettings
    {
        get
        {
            Parameter<string[]> sources = Texts(
                "--from SOURCE",
                "Back up this volume (POOL/NAME), pool or bucket (s3://NAME), or all buckets (s3://). Can be repeated."
            );
            Parameter<KeyValuePair<string, string>[]> labels = Values(
                "--label KEY=VALUE",
                "Back up only volumes that have this label. Can be repeated.",
                ParseSettings
            );
            Parameter<bool> group = Flag("--group", "Back up all of its volumes at one instant.");
            Parameter<string> groupBy = Text(
                "--group-by KEY",
                "Back up the volumes that have the same value of this label at one instant."
            );
            Parameter<string> hook = Text(
                "--hook NAME",
                $"Run this program of {BackupScheduler.DefaultHookDirectory} before and after each snapshot."
            );

            return Combine([sources, labels, group, groupBy, hook], cli => new BackupPolicy(
                Name: "",
                Target: "",
                Rules: [],
                sources.Get(cli),
                ToLabels(labels.Get(cli))
            )
            {
                IsGroup = group.Get(cli),
                GroupLabel = groupBy.Get(cli) ?? "",
                Hook = hook.Get(cli) ?? "",
            });
        }
    }

    /// <summary>A location needs neither the cluster nor its configuration.</summary>
    private static Parameter<RepositoryArguments> Repository
    {
        get
        {
            Parameter<string> target = Text("target", $"Name of a target, or its location: {LocationHelp}");
            Parameter<string> keyFile = KeyFile;
            return Combine([target, keyFile], cli => new RepositoryArguments(target.Get(cli), keyFile.Get(cli)));
        }
    }

    private static Parameter<RestoreDestination> Destination
    {
        get
        {
            Parameter<VolumePath?> volume = Value<VolumePath?>("--volume POOL/NAME", "Volume to create.", static text =>
                ParsePath(text, VolumePathKind.Volume)
            );
            Parameter<string> bucket = Text(
                "--bucket NAME",
                "Bucket to create. Repeat the command after an interruption."
            );
            Parameter<string> file = LocalPath(
                "--file FILE",
                "File or block device to write, or - for standard output. A file is replaced only on success."
            );
            return Combine([volume, bucket, file], cli => new RestoreDestination(
                volume.Get(cli),
                bucket.Get(cli),
                file.Get(cli)
            ));
        }
    }

    private static Command Targets =>
        Group(
            "target",
            "Manage the places where backups are stored.",
            DefineTargetAdd(),
            DefineTargetAddCluster(),
            DefineTargetList(),
            DefineTargetExportKey(),
            DefineTargetRemove()
        );

    private static Command Policies =>
        Group(
            "policy",
            "Manage the backups that the service cairn-backup creates and removes.",
            DefinePolicyAdd(),
            DefinePolicyList(),
            DefinePolicyRemove()
        );

    public static Command Create() =>
        Group(
            "backup",
            "Back up volumes and buckets to S3, a directory or another cluster, and restore them.",
            Targets,
            Policies,
            DefineSetup(),
            DefineGrant(),
            DefineRevoke(),
            DefineCreate(),
            DefineStatus(),
            DefineList(),
            DefineVerify(),
            DefineRestore(),
            DefineRestoreGroup(),
            BackupRecoveryCommands.DefineRecover(),
            BackupRecoveryCommands.DefineRewind(),
            DefineRemove(),
            DefineAdopt()
        );

    private static Command DefineTargetAdd() =>
        Define(
            "add",
            "Add a directory or an S3 bucket as a target. The cluster stores its credentials and key.",
            TargetName,
            Value("location", $"Where to store the backups: {LocationHelp}", ParseLocation),
            KeyFile,
            TargetSettings,
            ReplaceTarget,
            AddTargetAsync
        );

    private static async Task AddTargetAsync(
        Invocation cli,
        string name,
        string url,
        string? keyFile,
        TargetOptions options,
        bool replace
    )
    {
        BackupLocation location = GetLocation(url, keyFile);
        BackupCatalog catalog = await cli.Admin.Backups.OpenAsync(create: true, cli.Token);
        BackupTarget target = await catalog.AddTargetAsync(name, location, options, replace, cli.Token);

        string keyReminder = target.IsEncrypted ? "; keep a copy of the key, because a restore needs it" : "";
        string locks = target.LockDays > 0 ? $", whose objects are locked for {Pluralize(target.LockDays, "day")}" : "";
        await cli.Show(target, _ => [$"added target {target.Name}{locks}{keyReminder}"]);
    }

    private static Command DefineTargetAddCluster() =>
        Define(
            "add-cluster",
            "Add a pool of another cluster as a target. Each volume that is backed up gets a standby copy there.",
            TargetName,
            LocalPath(
                "config",
                "Configuration file of the other cluster, as written by 'cairn auth join --conf FILE'."
            ),
            Text("client", "Client to authenticate as in the other cluster, such as client.mirror."),
            Text("pool", "Pool in the other cluster."),
            DutyCycle,
            ReplaceTarget,
            AddClusterTargetAsync
        );

    private static async Task AddClusterTargetAsync(
        Invocation cli,
        string name,
        string configFile,
        string client,
        string pool,
        int dutyCycle,
        bool replace
    )
    {
        BackupCatalog catalog = await cli.Admin.Backups.OpenAsync(create: true, cli.Token);
        BackupTarget target = await catalog.AddClusterTargetAsync(
            name,
            configFile,
            client,
            pool,
            dutyCycle,
            replace,
            cli.Token
        );
        await cli.Show(target, _ => [$"added target {target.Name}"]);
    }

    private static Command DefineTargetExportKey() =>
        Define(
            "export-key",
            "Write the encryption key of a target to a file, which --key-file accepts.",
            TargetName,
            LocalPath("file", "File to create."),
            ExportKeyAsync
        );

    private static async Task ExportKeyAsync(Invocation cli, string name, string file)
    {
        await cli.Admin.Backups.ExportKeyAsync(name, file, cli.Token);
        await Show(cli, $"wrote the key of target {name} to {file}; store it outside the cluster");
    }

    private static Command DefineTargetList() => Define("ls", "List the targets.", ListTargetsAsync);

    private static async Task ListTargetsAsync(Invocation cli)
    {
        BackupCatalog catalog = await OpenAsync(cli);
        IReadOnlyList<BackupTarget> targets = await catalog.ListTargetsAsync(cli.Token);
        await cli.Show(targets, static all =>
            TextTable.Format("TARGET|LOCATION|ENCRYPTED|OBJECT LOCK|>DUTY CYCLE", all, GetTargetCells)
        );
    }

    private static object?[] GetTargetCells(BackupTarget target)
    {
        string location = target.Pool == "" ? target.Url : $"pool {target.Pool} of {target.Url}";
        string encrypted = target.IsEncrypted ? "yes" : "no";
        string locks = target.LockDays > 0 ? Pluralize(target.LockDays, "day") : "no";
        return [FormatName(target.Name, target.IsApproved), location, encrypted, locks, $"{target.DutyCycle}%"];
    }

    private static string FormatName(string name, bool isApproved) => isApproved ? name : $"{name} (not approved)";

    private static Command DefineTargetRemove() =>
        Define(
            "rm",
            "Remove a target and the snapshots that are kept for it, but not its backups.",
            TargetName,
            RemoveTargetAsync
        );

    private static async Task RemoveTargetAsync(Invocation cli, string name)
    {
        await cli.Admin.Backups.RemoveTargetAsync(name, cli.Token);
        await Show(cli, $"removed target {name}");
    }

    private static Command DefinePolicyAdd() =>
        Define(
            "add",
            "Add a policy, and give the service access to its pools.",
            PolicyName,
            TargetName,
            Texts(
                "rule",
                "Period and number of backups to keep, as for snapshot schedules: hourly=24, daily=7, 15m=8."
            ),
            PolicySettings,
            Flag("--replace", "Replace an existing policy. Its new rules apply to its existing backups."),
            AddPolicyAsync
        );

    /// <summary>Adds a backup policy, and reports how many volumes it currently selects.</summary>
    private static async Task AddPolicyAsync(
        Invocation cli,
        string name,
        string target,
        string[] rules,
        BackupPolicy settings,
        bool replace
    )
    {
        if (settings.Sources.Count == 0)
        {
            throw Usage("specify a pool or a volume with --from");
        }

        BackupPolicy policy = settings with { Name = name, Target = target, Rules = rules };
        await cli.Admin.Backups.AddPolicyAsync(policy, replace, cli.Token);

        IReadOnlyList<BackupStatus> statuses = await cli.Admin.Backups.GetStatusAsync(cli.Token);
        BackupStatus[] selected = [.. statuses.Where(status => status.Policy == name && status.Gap == "")];
        int bucketCount = selected.Count(static status => BucketPath.IsBucket(status.Volume));
        string volumes = Pluralize(selected.Length - bucketCount, "volume");
        if (policy.Sources.Any(BucketPath.IsBucket))
        {
            volumes += $" and {Pluralize(bucketCount, "bucket")}";
        }

        int aloneCount = statuses.Count(status => status.Policy == name && status.LacksGroupLabel);
        if (aloneCount > 0)
        {
            cli.Notify(
                $"{Pluralize(aloneCount, "volume")} without the label '{policy.GroupLabel}' will be backed up separately; "
                    + $"to group one, run 'cairn volume set POOL/NAME label {policy.GroupLabel}=VALUE'"
            );
        }

        await Show(cli, $"added policy {name} for {volumes} at present; it needs the service cairn-backup");
    }

    private static Dictionary<string, string> ToLabels(KeyValuePair<string, string>[] labels)
    {
        bool hasRepeatedKey = labels.DistinctBy(static label => label.Key).Count() < labels.Length;
        if (hasRepeatedKey)
        {
            throw Usage("a label can have only one value");
        }

        return labels.ToDictionary();
    }

    private static Command DefinePolicyList() => Define("ls", "List the policies.", ListPoliciesAsync);

    private static async Task ListPoliciesAsync(Invocation cli)
    {
        BackupCatalog catalog = await OpenAsync(cli);
        IReadOnlyList<BackupPolicy> policies = await catalog.ListPoliciesAsync(cli.Token);
        await cli.Show(policies, static all =>
            TextTable.Format("POLICY|TARGET|RULES|FROM|LABELS|GROUP|HOOK", all, GetPolicyCells)
        );
    }

    private static object?[] GetPolicyCells(BackupPolicy policy)
    {
        string rules = string.Join(' ', policy.Rules);
        string sources = string.Join(' ', policy.Sources);
        string labels = string.Join(' ', policy.Labels.Select(static label => $"{label.Key}={label.Value}"));
        string group = policy.GroupLabel == "" ? "" : $"by {policy.GroupLabel}";
        return
        [
            FormatName(policy.Name, policy.IsApproved),
            policy.Target,
            rules,
            sources,
            labels,
            policy.IsGroup ? "all" : group,
            policy.Hook,
        ];
    }

    private static Command DefinePolicyRemove() =>
        Define("rm", "Remove a policy. Its backups are kept.", PolicyName, RemovePolicyAsync);

    private static async Task RemovePolicyAsync(Invocation cli, string name)
    {
        await cli.Admin.Backups.RemovePolicyAsync(name, cli.Token);
        await Show(cli, $"removed policy {name}");
    }

    private static Command DefineSetup() =>
        Define(
            "setup",
            "Create the client of the service cairn-backup, and its certificate for this host. Can be repeated.",
            LocalPath("--output-dir DIR", "Directory for the certificate. Default: the configured TLS directory."),
            SetUpAsync
        );

    private static Task SetUpAsync(Invocation cli, string? directory) =>
        cli.ShowAsync(cli.Admin.Backups.SetUpAsync(directory, cli.Token), static certificate =>
            [$"the certificate of {certificate.Entity} is in {certificate.TlsDirectory}"]
        );

    private static Command DefineGrant() =>
        Define(
            "grant",
            "Allow the service to back up the volumes of a pool, for example after a rename or a move.",
            Text("pool", "Pool name."),
            Flag("--mirror", "Also allow it to write to them, which a policy with a cluster as its target needs."),
            GrantAsync
        );

    private static async Task GrantAsync(Invocation cli, string pool, bool isMirrored)
    {
        await cli.Admin.Backups.GrantPoolAsync(pool, isMirrored, cli.Token);
        await Show(cli, $"the service can back up the volumes of pool {pool}");
    }

    private static Command DefineRevoke() =>
        Define(
            "revoke",
            "Lock out a thief of the service's key: revoke it, and suspend all targets. Their backups stay readable.",
            Confirm("Confirm that no backup runs until you have added the targets again."),
            (cli, confirm) => cli.ShowAsync(cli.Admin.Backups.RevokeAsync(confirm, cli.Token))
        );

    private static Command DefineCreate() =>
        Define(
            "create",
            "Back up a bucket, or volumes at one instant, even while they are in use. Only the changes are transferred.",
            TargetName,
            Texts(
                "source",
                "A bucket as s3://NAME, or volumes as POOL/NAME. With @SNAPSHOT, that snapshot of all of them is backed up."
            ),
            Flag("--full", "Use nothing of earlier backups, for example because they are damaged."),
            OperationCommands.NoWait,
            CreateAsync
        );

    private static async Task CreateAsync(Invocation cli, string target, string[] sources, bool isFull, bool noWait)
    {
        if (sources.Any(BucketPath.IsBucket))
        {
            await CreateOfBucketAsync(cli, target, sources, isFull, noWait);
            return;
        }

        VolumePath[] paths = [.. sources.Select(static source => ParsePath(source, VolumePathKind.VolumeOrSnapshot))];
        var backup = await cli.Admin.Backups.BeginGroupBackupAsync(target, paths, isFull, noWait, cli.Token);

        await OperationCommands.RunAsync(cli, paths[0].Name, backup, noWait, (results, _) =>
            cli.Show(results, static all => all.Select(FormatResult))
        );
    }

    private static async Task CreateOfBucketAsync(
        Invocation cli,
        string target,
        string[] sources,
        bool isFull,
        bool noWait
    )
    {
        if (sources.Length > 1 || sources[0] == BucketPath.Prefix)
        {
            throw Usage("a bucket has no snapshots, so it cannot be in a group; specify one bucket as s3://NAME");
        }

        var backup = await cli.Admin.Backups.BeginBucketBackupAsync(target, sources[0], isFull, noWait, cli.Token);
        await OperationCommands.RunAsync(cli, sources[0], backup, noWait, (results, _) =>
            cli.Show(results, static all => all.Select(FormatResult))
        );
    }

    private static string FormatResult(BackupResult result)
    {
        string read = FormatBytes(result.ReadBytes);
        if (result.Standby != "")
        {
            return $"sent {read} to {result.Standby}";
        }

        string action = result.IsResumed ? "completed the interrupted" : "created the";
        string kind = result.IsFull ? "full" : "incremental";
        string volume = result.Backup.Group.Count > 0 ? $" of {result.Backup.Volume}" : "";
        return $"{action} {kind} backup {result.Backup.Id}{volume}: read {read}, stored {FormatBytes(result.StoredBytes)}";
    }

    private static Command DefineStatus() =>
        Define(
            "status",
            "Show the newest restore point of each volume that a policy selects, or why it has none.",
            cli => cli.ShowAsync(cli.Admin.Backups.GetStatusAsync(cli.Token), FormatStatuses)
        );

    private static IEnumerable<string> FormatStatuses(IReadOnlyList<BackupStatus> statuses) =>
        TextTable.Format("VOLUME|POLICY|TARGET|LAST BACKUP|>LAG|ID|VERIFIED|STATE", statuses, GetStatusCells);

    private static object?[] GetStatusCells(BackupStatus status)
    {
        string lastSuccess = FormatTime(status.LastSuccess);
        string lag = status.LagSeconds is { } seconds ? FormatDuration(TimeSpan.FromSeconds(seconds)) : "";
        string verified = FormatTime(status.LastVerified);
        return
        [
            status.Volume,
            status.Policy,
            status.Target,
            lastSuccess,
            lag,
            status.LastBackup,
            verified,
            status.Summary,
        ];
    }

    private static Command DefineList() =>
        Define(
            "ls",
            "List the backups in a target.",
            Repository,
            Text("volume", "List only the backups of this volume (POOL/NAME) or bucket (s3://NAME).").Optional(),
            ListAsync
        );

    private static async Task ListAsync(Invocation cli, RepositoryArguments repository, string? volume)
    {
        using BackupRepository target = await OpenRepositoryAsync(cli, repository);
        IReadOnlyList<BackupInfo> backups = await target.ListAsync(volume, cli.Token).ToListAsync(cli.Token);
        await cli.Show(backups, FormatBackups);
    }

    private static IEnumerable<string> FormatBackups(IReadOnlyList<BackupInfo> backups) =>
        TextTable.Format("ID|VOLUME|CREATED|>SIZE|GROUP|POLICY|STATE", backups, static backup =>
            [
                backup.Id,
                PrintableText.Sanitize(backup.Volume),
                FormatTime(backup.Created),
                FormatBytes(backup.Size),
                backup.Group.Count > 0 ? Pluralize(backup.Group.Count, "volume") : "",
                PrintableText.Sanitize(backup.Policy),
                FormatState(backup),
            ]
        );

    private static string FormatState(BackupInfo backup)
    {
        if (backup.Damage != "")
        {
            return $"damaged: {backup.Damage}";
        }

        return backup.IsComplete ? "complete" : "incomplete";
    }

    private static Command DefineVerify() =>
        Define(
            "verify",
            "Read and check all data of backups. The command fails if one cannot be restored, or none exists.",
            Repository,
            Texts("backup", "IDs of the backups. Default: all.").Optional(),
            OperationCommands.NoWait,
            VerifyAsync
        );

    /// <summary>
    /// Verifies backups, and prints their problems. The command fails if one has a problem, or if there are none.
    /// </summary>
    private static async Task VerifyAsync(Invocation cli, RepositoryArguments repository, string[]? ids, bool noWait)
    {
        using BackupRepository? location = await OpenIfLocationAsync(cli, repository);
        StartedOperation<IReadOnlyList<BackupVerification>> verification = location is null
            ? await cli.Admin.Backups.BeginVerifyAsync(repository.Target, ids ?? [], noWait, cli.Token)
            : BackupAdmin.BeginVerify(location, ids ?? [], noWait);
        await OperationCommands.RunAsync(cli, "verify", verification, noWait, (results, read) =>
            ShowVerificationAsync(cli, results, read)
        );
    }

    private static async Task ShowVerificationAsync(
        Invocation cli,
        IReadOnlyList<BackupVerification> results,
        TransferView read
    )
    {
        BackupVerification[] failures = [.. results.Where(static result => result.Problem != "")];
        cli.HasFailed = failures.Length > 0 || results.Count == 0;

        int restorable = results.Count - failures.Length;
        IEnumerable<string> problems = failures.Select(static failure => $"{failure.Backup.Id}: {failure.Problem}");
        string summary =
            $"{restorable} of {Pluralize(results.Count, "backup")} can be restored; checked {read.Throughput}";
        await cli.Show(results, _ => [.. problems, summary]);
    }

    private static Command DefineRestore() =>
        Define(
            "restore",
            "Restore a backup to a new volume or bucket, or to a raw image.",
            Repository,
            Text("backup", "ID of the backup."),
            Destination,
            Flag(
                "--skip-damaged",
                "Restore what is intact, list the ranges or versions that are lost, and then exit with an error."
            ),
            OperationCommands.NoWait,
            RestoreAsync
        );

    /// <summary>Restores a backup to a new volume or bucket, or to a file, which can be standard output.</summary>
    private static async Task RestoreAsync(
        Invocation cli,
        RepositoryArguments repository,
        string id,
        RestoreDestination destination,
        bool skipsDamage,
        bool noWait
    )
    {
        (VolumePath? volume, string? bucket, string? file) = destination;
        object?[] choices = [volume, bucket, file];
        if (choices.Count(static choice => choice is not null) != 1)
        {
            throw Usage("specify either --volume or --file, or --bucket for the backup of a bucket");
        }

        if (volume is null && noWait)
        {
            throw Usage(
                "--no-wait applies only to --volume, because the cluster cannot write a local file or restore a bucket"
            );
        }

        if (bucket is not null)
        {
            await RestoreToBucketAsync(cli, repository, id, bucket, skipsDamage);
            return;
        }

        LostRanges? skipped = skipsDamage ? new LostRanges() : null;
        if (volume is not null)
        {
            RestoreOptions options = new()
            {
                SkippedDamage = skipped,
                NeedsSuccessor = noWait,
                Notify = cli.Notify,
            };
            await RestoreToVolumeAsync(cli, repository, id, volume, options);
        }
        else if (file is not null)
        {
            using BackupRepository source = await OpenRepositoryAsync(cli, repository);
            BackupInfo backup = await source.GetAsync(id, cli.Token);
            await RestoreToFileAsync(cli, source, backup, skipped, file);
        }

        ReportLostRanges(cli, id, skipped?.ToList() ?? []);
    }

    private static async Task RestoreToBucketAsync(
        Invocation cli,
        RepositoryArguments repository,
        string id,
        string bucket,
        bool skipsDamage
    )
    {
        int losses = 0;
        using BackupRepository source = await OpenRepositoryAsync(cli, repository);
        TransferView moved = await TransferProgress.RunAsync(cli, id, count =>
            cli.Admin.Backups.RestoreBucketAsync(source, id, bucket, count, skipsDamage ? ReportLoss : null, cli.Token)
        );

        if (losses > 0)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"backup {id} is damaged: the {losses} version(s) or range(s) of keys above could not be restored; everything else has been"
            );
        }

        await VolumeTransferCommands.ShowTransfer(
            cli,
            moved,
            $"restored backup {id} to bucket {bucket}: {moved.Throughput}"
        );

        void ReportLoss(string description)
        {
            Interlocked.Increment(ref losses);
            cli.Notify($"lost {PrintableText.Sanitize(description)}");
        }
    }

    /// <summary>Lists the ranges that a restore has skipped, and fails if there are any.</summary>
    /// <remarks>The list goes to standard error, because the image may go to standard output.</remarks>
    private static void ReportLostRanges(Invocation cli, string id, IReadOnlyList<LostRange> ranges)
    {
        if (ranges.Count == 0)
        {
            return;
        }

        foreach (LostRange range in ranges)
        {
            cli.Notify($"lost {range.Length} bytes at offset {range.Offset}: {PrintableText.Sanitize(range.Cause)}");
        }

        string total = FormatBytes(ranges.Sum(static range => range.Length));
        throw new BackupException(
            ErrorCode.DataCorrupt,
            $"backup {id} is damaged: {total} in {Pluralize(ranges.Count, "range")} could not be restored, "
                + "and read as zeros; everything else has been restored"
        );
    }

    private static async Task RestoreToVolumeAsync(
        Invocation cli,
        RepositoryArguments repository,
        string id,
        VolumePath volume,
        RestoreOptions options
    )
    {
        using BackupRepository? location = await OpenIfLocationAsync(cli, repository);
        VolumePool pool = await VolumeCommands.OpenAsync(cli, volume);
        StartedOperation<VolumeInfo> restore = location is null
            ? await cli.Admin.Backups.BeginRestoreAsync(repository.Target, id, pool, volume.Name, options, cli.Token)
            : await BackupAdmin.BeginRestoreAsync(location, id, pool, volume.Name, options, cli.Token);
        await OperationCommands.RunAsync(cli, id, restore, options.NeedsSuccessor, (_, moved) =>
            VolumeTransferCommands.ShowTransfer(cli, moved, $"restored backup {id} to {volume}: {moved.Throughput}")
        );
    }

    /// <summary>Writes a backup as a raw image to a file, a device or standard output.</summary>
    private static async Task RestoreToFileAsync(
        Invocation cli,
        BackupRepository source,
        BackupInfo backup,
        LostRanges? skipped,
        string file
    )
    {
        // Without a stream, the library opens the file itself.
        bool isStandardOutput = StandardOutput.IsStandardOutputPath(file);
        await using Stream? standardOutput = isStandardOutput ? new StandardOutput() : null;
        TransferView moved = await TransferProgress.RunAsync(cli, backup.Id, progress =>
            BackupAdmin.RestoreAsync(source, backup, file, standardOutput, progress, skipped, cli.Token)
        );

        // If the image goes to standard output, a summary would corrupt it.
        if (!isStandardOutput)
        {
            string message = $"restored backup {backup.Id} to {file}: {moved.Throughput}";
            await VolumeTransferCommands.ShowTransfer(cli, moved, message);
        }
    }

    private static Command DefineRestoreGroup() =>
        Define(
            "restore-group",
            "Restore all volumes that were backed up at one instant. Can be repeated after an interruption.",
            Repository,
            Text("backup", "ID of the backup of any of the volumes."),
            Text("--pool POOL", "Pool in which to create the volumes. Default: their original pools."),
            Text("--suffix TEXT", "Text to append to their original names, as in --suffix .restored."),
            RestoreGroupAsync
        );

    private static async Task RestoreGroupAsync(
        Invocation cli,
        RepositoryArguments repository,
        string id,
        string? pool,
        string? suffix
    )
    {
        using BackupRepository source = await OpenRepositoryAsync(cli, repository);
        string? target = repository.IsLocation ? null : repository.Target;

        (IReadOnlyList<string> volumes, TransferView moved) = await TransferProgress.RunForResultAsync(cli, id, count =>
            cli.Admin.Backups.RestoreGroupAsync(source, target, id, GetPath, count, cli.Token)
        );
        await VolumeTransferCommands.ShowTransfer(
            cli,
            moved,
            $"restored {string.Join(", ", volumes)}: {moved.Throughput}"
        );

        VolumePath GetPath(VolumePath original) => new(pool ?? original.Pool, original.Name + suffix);
    }

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove backups. All other backups remain complete.",
            Repository,
            Texts("backup", "IDs of the backups."),
            RemoveAsync
        );

    private static async Task RemoveAsync(Invocation cli, RepositoryArguments repository, string[] ids)
    {
        using BackupRepository target = await OpenRepositoryAsync(cli, repository);
        await target.RemoveAsync(ids, cli.Token);

        int removed = ids.Distinct().Count();
        await Show(cli, $"removed {Pluralize(removed, "backup")}");
    }

    private static Command DefineAdopt() =>
        Define(
            "adopt",
            "List the backups that release 0.1 made or whose inventory was lost. "
                + "Confirm the list to allow freeing their space.",
            Repository,
            Text(
                "--confirm CODE",
                "Declare that the list with this code is complete, and delete the data of other backups."
            ),
            AdoptAsync
        );

    private static async Task AdoptAsync(Invocation cli, RepositoryArguments repository, string? code)
    {
        using BackupRepository target = await OpenRepositoryAsync(cli, repository);
        if (code is null)
        {
            await cli.ShowAsync(target.PlanAdoptionAsync(cli.Token), FormatAdoption);
            return;
        }

        await cli.ShowAsync(target.AdoptAsync(code, cli.Token), static done =>
            [$"adopted {Pluralize(done.Backups.Count, "backup")}"]
        );
    }

    /// <summary>
    /// Formats the plan for an adoption, which declares a list of backups complete and deletes the data of their
    /// volumes that none of them needs. The plan shows those backups, what is deleted, and how to confirm it.
    /// </summary>
    private static IEnumerable<string> FormatAdoption(BackupAdoption adoption)
    {
        if (adoption.Chains.Count == 0)
        {
            return ["there is nothing to adopt"];
        }

        IEnumerable<string> lostWarnings = adoption.Lost.Select(static id =>
            $"the records of backup {id} are missing, so it will be removed with its data"
        );

        // A chain is the ID prefix of one volume's backups. Its data is kept only if a listed backup uses it.
        IEnumerable<string> emptyChainWarnings = FindChainsWithoutBackups(adoption)
            .Select(static chain => $"no backup's ID starts with {chain}, so all of data/{chain} will be deleted");

        return
        [
            .. FormatBackups(adoption.Backups),
            .. lostWarnings,
            .. emptyChainWarnings,
            "a backup of these volumes that is not listed will lose its data",
            $"if none is missing, repeat the command with --confirm {adoption.Code}",
        ];
    }

    /// <remarks>A chain is the prefix that the IDs of one volume's backups share.</remarks>
    private static IEnumerable<string> FindChainsWithoutBackups(BackupAdoption adoption)
    {
        bool HasBackups(string chain) =>
            adoption.Backups.Any(backup => backup.Id.StartsWith(chain, StringComparison.Ordinal));

        return adoption.Chains.Where(chain => !HasBackups(chain));
    }

    private static Task<BackupCatalog> OpenAsync(Invocation cli) =>
        cli.Admin.Backups.OpenAsync(create: false, cli.Token);

    /// <summary>
    /// Opens a target by its name or, if the argument contains a slash, by its location. A location needs neither the
    /// cluster nor its configuration.
    /// </summary>
    private static async Task<BackupRepository> OpenRepositoryAsync(Invocation cli, RepositoryArguments repository)
    {
        BackupRepository? location = await OpenIfLocationAsync(cli, repository);
        if (location is not null)
        {
            return location;
        }

        BackupCatalog catalog = await OpenAsync(cli);
        return await catalog.OpenTargetAsync(repository.Target, cli.Token);
    }

    /// <returns>Null if the argument is the name of a target.</returns>
    private static async Task<BackupRepository?> OpenIfLocationAsync(Invocation cli, RepositoryArguments repository)
    {
        if (repository.IsLocation)
        {
            BackupLocation location = GetLocation(repository.Target, repository.KeyFile);
            return await BackupRepository.OpenAsync(location, cli.Time, create: false, cli.Token);
        }

        if (repository.KeyFile is not null)
        {
            throw Usage(
                "--key-file applies only to a location, because a target has its key; "
                    + "write a relative directory as ./NAME"
            );
        }

        return null;
    }

    public static string ParseLocation(string text) =>
        text.Contains("://", StringComparison.Ordinal) ? text : ParseLocalPath(text);

    public static BackupLocation GetLocation(string url, string? keyFile)
    {
        string location = ParseLocation(url);
        byte[]? key = keyFile is null ? null : EncryptionCommands.ReadKey(keyFile);
        return BackupLocation.FromEnvironment(location, key);
    }

    public static string FormatTime(DateTimeOffset? time) =>
        time is null ? "" : FormatTimestamp(time.Value.ToUnixTimeMilliseconds());

    /// <summary>The options that say where a backup is restored to. Exactly one must be set.</summary>
    private sealed record RestoreDestination(VolumePath? Volume, string? Bucket, string? File);

    /// <summary>
    /// The arguments that select a backup repository: the name or location of a target, and --key-file.
    /// </summary>
    private sealed record RepositoryArguments(string Target, string? KeyFile)
    {
        public bool IsLocation => Target.Contains('/', StringComparison.Ordinal);
    }
}

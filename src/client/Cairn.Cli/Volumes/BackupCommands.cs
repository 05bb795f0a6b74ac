using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Cli.Commands;
using Cairn.Common;
using Cairn.Volumes;
using static Cairn.Cli.Volumes.VolumeCommands;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn backup`.</summary>
internal static class BackupCommands
{
    private const string LocationHelp =
        "a directory such as /mnt/backups, or https://HOST/BUCKET[/PREFIX] with the credentials in AWS_ACCESS_KEY_ID and "
        + "AWS_SECRET_ACCESS_KEY. AWS_REGION and AWS_CA_BUNDLE also apply.";

    private static Parameter<string> TargetName => Text("target", "Name of the target.");

    private static Parameter<string> PolicyName => Text("policy", "Name of the policy.");

    private static Parameter<string> KeyFile =>
        LocalPath(
            "--key-file FILE",
            "Encryption key for a location, or - for standard input. Create one with 'openssl rand -hex 32'."
        );

    private static Parameter<int> DutyCycle =>
        Integer(
            "--duty-cycle PERCENT",
            "Share of the time in which a backup reads from a volume that is in use.",
            BackupCatalog.DefaultDutyCycle,
            1,
            100
        );

    private static Parameter<bool> ReplaceTarget => Flag("--replace", "Replace all settings of an existing target.");

    /// <summary>A location needs neither the cluster nor its configuration.</summary>
    private static Parameter<Task<BackupRepository>> Repository
    {
        get
        {
            Parameter<string> target = Text("target", $"Name of a target, or its location: {LocationHelp}"),
                key = KeyFile;
            return Combine([target, key], async cli => target.Get(cli).Contains('/', StringComparison.Ordinal)
                    ? await BackupRepository.OpenAsync(
                        GetLocation(target.Get(cli), key.Get(cli)),
                        cli.Time,
                        create: false,
                        cli.Token
                    )
                : key.Get(cli) is null ? await (await OpenAsync(cli)).OpenTargetAsync(target.Get(cli), cli.Token)
                : throw Usage(
                    "--key-file applies only to a location, because a target has its key; write a relative directory as ./NAME"
                ));
        }
    }

    private static Command Targets =>
        Group(
            "target",
            "Manage the places where backups are stored.",
            Define(
                "add",
                "Add a directory or an S3 bucket as a target. The cluster stores its credentials and key.",
                TargetName,
                Value("location", $"Where to store the backups: {LocationHelp}", ParseLocation),
                KeyFile,
                DutyCycle,
                ReplaceTarget,
                async (cli, name, url, key, duty, replace) =>
                {
                    BackupLocation location = GetLocation(url, key);
                    BackupCatalog catalog = await cli.Admin.Backups.OpenAsync(create: true, cli.Token);
                    await cli.ShowAsync(catalog.AddTargetAsync(name, location, duty, replace, cli.Token), static t =>
                        [
                            $"added target {t.Name}{(t.IsEncrypted ? "; keep a copy of the key, because a restore needs it" : "")}",
                        ]
                    );
                }
            ),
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
                async (cli, name, config, client, pool, duty, replace) =>
                    await cli.ShowAsync(
                        (await cli.Admin.Backups.OpenAsync(create: true, cli.Token)).AddClusterTargetAsync(
                            name,
                            config,
                            client,
                            pool,
                            duty,
                            replace,
                            cli.Token
                        ),
                        static t => [$"added target {t.Name}"]
                    )
            ),
            Define("ls", "List the targets.", async cli =>
                await cli.ShowAsync((await OpenAsync(cli)).ListTargetsAsync(cli.Token), static all =>
                    TextTable.Format("TARGET|LOCATION|ENCRYPTED|>DUTY CYCLE", all, static t =>
                        [
                            t.Name,
                            t.Pool == "" ? t.Url : $"pool {t.Pool} of {t.Url}",
                            t.IsEncrypted ? "yes" : "no",
                            $"{t.DutyCycle}%",
                        ]
                    )
                )
            ),
            Define(
                "rm",
                "Remove a target and the snapshots that are kept for it, but not its backups.",
                TargetName,
                async (cli, name) =>
                {
                    await cli.Admin.Backups.RemoveTargetAsync(name, cli.Token);
                    await Show(cli, $"removed target {name}");
                }
            )
        );

    private static Command Policies =>
        Group(
            "policy",
            "Manage the backups that the service cairn-backup creates and removes.",
            Define(
                "add",
                "Add a policy, and give the service access to its pools.",
                PolicyName,
                TargetName,
                Texts(
                    "rule",
                    "Period and number of backups to keep, as for snapshot schedules: hourly=24, daily=7, 15m=8."
                ),
                Texts(
                    "--from SOURCE",
                    "Back up this volume (POOL/NAME), or every volume of this pool. Can be repeated."
                ),
                Values(
                    "--label KEY=VALUE",
                    "Back up only volumes that have this label. Can be repeated.",
                    ParseSettings
                ),
                Flag("--replace", "Replace an existing policy. Its new rules apply to its existing backups."),
                async (cli, name, target, rules, sources, labels, replace) =>
                {
                    if (sources.Length == 0 || labels.DistinctBy(static l => l.Key).Count() < labels.Length)
                    {
                        throw Usage(
                            sources.Length == 0
                                ? "specify a pool or a volume with --from"
                                : "a label can have only one value"
                        );
                    }

                    await cli.Admin.Backups.AddPolicyAsync(
                        new(name, target, rules, sources, labels.ToDictionary()),
                        replace,
                        cli.Token
                    );
                    int volumes = (await cli.Admin.Backups.GetStatusAsync(cli.Token)).Count(status =>
                        status.Policy == name
                    );
                    await Show(
                        cli,
                        $"added policy {name} for {Pluralize(volumes, "volume")} at present; it needs the service cairn-backup"
                    );
                }
            ),
            Define("ls", "List the policies.", async cli =>
                await cli.ShowAsync((await OpenAsync(cli)).ListPoliciesAsync(cli.Token), static all =>
                    TextTable.Format("POLICY|TARGET|RULES|FROM|LABELS", all, static p =>
                        [
                            p.Name,
                            p.Target,
                            string.Join(' ', p.Rules),
                            string.Join(' ', p.Sources),
                            string.Join(' ', p.Labels.Select(static l => $"{l.Key}={l.Value}")),
                        ]
                    )
                )
            ),
            Define("rm", "Remove a policy. Its backups are kept.", PolicyName, async (cli, name) =>
            {
                await (await OpenAsync(cli)).RemovePolicyAsync(name, cli.Token);
                await Show(cli, $"removed policy {name}");
            })
        );

    public static Command Create() =>
        Group(
            "backup",
            "Back up volumes to S3, a directory or another cluster, and restore them.",
            Targets,
            Policies,
            Define(
                "setup",
                "Create the client of the service cairn-backup, and its certificate for this host. Can be repeated.",
                LocalPath("--output-dir DIR", "Directory for the certificate. Default: the configured TLS directory."),
                (cli, directory) =>
                    cli.ShowAsync(cli.Admin.Backups.SetUpAsync(directory, cli.Token), static c =>
                        [$"the certificate of {c.Entity} is in {c.TlsDirectory}"]
                    )
            ),
            Define(
                "create",
                "Back up a volume now, even while it is in use. Only the changes since its last backup are transferred.",
                TargetName,
                VolumeCommands.Volume,
                Flag("--full", "Use nothing of earlier backups, for example because they are damaged."),
                CreateAsync
            ),
            Define("status", "Show the last backup of each volume that a policy selects.", cli =>
                cli.ShowAsync(cli.Admin.Backups.GetStatusAsync(cli.Token), static all =>
                    TextTable.Format("VOLUME|POLICY|TARGET|LAST BACKUP|>LAG|ID|STATE", all, s => [
                            s.Volume,
                            s.Policy,
                            s.Target,
                            FormatTime(s.LastSuccess),
                            s.LagSeconds is { } lag ? FormatDuration(TimeSpan.FromSeconds(lag)) : "",
                            s.LastBackup,
                            s.Error != "" ? $"failed: {s.Error}"
                            : s.IsLate ? "late"
                            : s.LastSuccess is null ? "pending"
                            : "ok",
                        ])
                )
            ),
            Define(
                "ls",
                "List the backups in a target.",
                Repository,
                Text("volume", "List only this volume's backups (POOL/NAME).").Optional(),
                ListAsync
            ),
            Define(
                "verify",
                "Read and check all data of backups. The command fails if one cannot be restored, or none exists.",
                Repository,
                Texts("backup", "IDs of the backups. Default: all.").Optional(),
                VerifyAsync
            ),
            Define(
                "restore",
                "Restore a backup to a new volume, or to a raw image.",
                Repository,
                Text("backup", "ID of the backup."),
                Value<VolumePath?>("--volume POOL/NAME", "Volume to create.", static text =>
                    ParsePath(text, hasSnapshot: false)
                ),
                LocalPath(
                    "--file FILE",
                    "File or block device to write, or - for standard output. A file is replaced only on success."
                ),
                RestoreAsync
            ),
            Define(
                "rm",
                "Remove backups. All other backups remain complete.",
                Repository,
                Texts("backup", "IDs of the backups."),
                async (cli, opening, ids) =>
                {
                    using BackupRepository target = await opening;
                    await target.RemoveAsync(ids, cli.Token);
                    await Show(cli, $"removed {Pluralize(ids.Distinct().Count(), "backup")}");
                }
            ),
            Define(
                "adopt",
                "List the backups that release 0.1 made or whose inventory was lost. Confirm the list to allow freeing their space.",
                Repository,
                Text(
                    "--confirm CODE",
                    "Declare that the list with this code is complete, and delete the data of other backups."
                ),
                AdoptAsync
            )
        );

    private static Task<BackupCatalog> OpenAsync(Invocation cli) =>
        cli.Admin.Backups.OpenAsync(create: false, cli.Token);

    private static string ParseLocation(string text) =>
        text.Contains("://", StringComparison.Ordinal) ? text : ParseLocalPath(text);

    private static BackupLocation GetLocation(string url, string? keyFile) =>
        BackupLocation.FromEnvironment(
            ParseLocation(url),
            keyFile is null ? null : EncryptionCommands.ReadKey(keyFile)
        );

    private static string FormatTime(DateTimeOffset? time) =>
        time is { } at ? FormatTimestamp(at.ToUnixTimeMilliseconds()) : "";

    private static async Task CreateAsync(Invocation cli, string target, VolumePath path, bool isFull)
    {
        (BackupCatalog catalog, VolumeInfo volume) = (await OpenAsync(cli), (await FindAsync(cli, path)).Volume);
        IReadOnlyList<BackupResult> results = [];
        await TransferProgress.RunAsync(cli, path.Name, async count =>
            results = await catalog.CreateAsync(target, volume, isFull, count, cli.Token)
        );
        await cli.Show(results, static all =>
            all.Select(static r =>
                r.Standby != ""
                    ? $"sent {FormatBytes(r.ReadBytes)} to {r.Standby}"
                    : $"{(r.IsResumed ? "completed the interrupted" : "created the")} {(r.IsFull ? "full" : "incremental")} backup {r.Backup.Id}: "
                        + $"read {FormatBytes(r.ReadBytes)}, stored {FormatBytes(r.StoredBytes)}"
            )
        );
    }

    private static async Task ListAsync(Invocation cli, Task<BackupRepository> opening, string? volume)
    {
        using BackupRepository target = await opening;
        IReadOnlyList<BackupInfo> backups = await target.ListAsync(volume, cli.Token).ToListAsync(cli.Token);
        await cli.Show(backups, FormatBackups);
    }

    private static IEnumerable<string> FormatBackups(IReadOnlyList<BackupInfo> backups) =>
        TextTable.Format("ID|VOLUME|CREATED|>SIZE|POLICY|STATE", backups, static b =>
            [
                b.Id,
                PrintableText.Sanitize(b.Volume),
                FormatTime(b.Created),
                FormatBytes(b.Size),
                PrintableText.Sanitize(b.Policy),
                FormatState(b),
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

    private static async Task AdoptAsync(Invocation cli, Task<BackupRepository> opening, string? code)
    {
        using BackupRepository target = await opening;
        if (code is null)
        {
            await cli.ShowAsync(target.PlanAdoptionAsync(cli.Token), FormatAdoption);
            return;
        }

        await cli.ShowAsync(target.AdoptAsync(code, cli.Token), static done =>
            [$"adopted {Pluralize(done.Backups.Count, "backup")}"]
        );
    }

    private static IEnumerable<string> FormatAdoption(BackupAdoption adoption)
    {
        if (adoption.Chains.Count == 0)
        {
            return ["there is nothing to adopt"];
        }

        IEnumerable<string> emptyChains = adoption.Chains.Where(chain =>
            !adoption.Backups.Any(backup => backup.Id.StartsWith(chain, StringComparison.Ordinal))
        );
        return
        [
            .. FormatBackups(adoption.Backups),
            .. adoption.Lost.Select(static id =>
                $"the records of backup {id} are missing, so it will be removed with its data"
            ),
            .. emptyChains.Select(static chain =>
                $"no backup's ID starts with {chain}, so all of data/{chain} will be deleted"
            ),
            "a backup of these volumes that is not listed will lose its data",
            $"if none is missing, repeat the command with --confirm {adoption.Code}",
        ];
    }

    private static async Task VerifyAsync(Invocation cli, Task<BackupRepository> opening, string[]? ids)
    {
        using BackupRepository target = await opening;
        IReadOnlyList<BackupVerification> results = [];
        TransferView read = await TransferProgress.RunAsync(cli, "verify", async count =>
            results = await target.VerifyAsync(ids ?? [], count, cli.Token).ToListAsync(cli.Token)
        );
        int failed = results.Count(static r => r.Problem != "");
        cli.HasFailed = failed > 0 || results.Count == 0;
        await cli.Show(results, all =>
            all.Where(static r => r.Problem != "")
                .Select(static r => $"{r.Backup.Id}: {r.Problem}")
                .Append(
                    $"{all.Count - failed} of {Pluralize(all.Count, "backup")} can be restored; checked {read.Throughput}"
                )
        );
    }

    private static async Task RestoreAsync(
        Invocation cli,
        Task<BackupRepository> opening,
        string id,
        VolumePath? volume,
        string? file
    )
    {
        using BackupRepository target = await opening;
        BackupInfo backup =
            volume is null != file is null
                ? await target.GetAsync(id, cli.Token)
                : throw Usage("specify either --volume or --file");
        await using Stream? output =
            file is not null && StandardOutput.IsStandardOutputPath(file) ? new StandardOutput() : null;
        TransferView moved = await TransferProgress.RunAsync(cli, id, async count =>
            await (
                volume is null
                    ? BackupAdmin.RestoreAsync(target, backup, file!, output, count, cli.Token)
                    : target.RestoreAsync(
                        backup,
                        await VolumeCommands.OpenAsync(cli, volume),
                        volume.Name,
                        count,
                        cli.Token
                    )
            )
        );
        await (
            output is not null
                ? Task.CompletedTask
                : VolumeTransferCommands.ShowTransfer(
                    cli,
                    moved,
                    $"restored backup {id} to {file ?? $"{volume}"}: {moved.Throughput}"
                )
        );
    }
}

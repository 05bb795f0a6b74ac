using Cairn.Admin;
using Cairn.Admin.Volumes;
using Cairn.Cli.Commands;
using Cairn.Cli.Shell;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume`.</summary>
internal static class VolumeCommands
{
    public static Parameter<VolumePath> Volume => PathOf("volume", "Volume, as POOL/NAME.");

    private static Command[] Basics =>
        [
            Define(
                "create",
                "Create a volume. It uses no space until data is written.",
                Volume,
                Value("size", "Volume size, for example 100G, 1.5TiB or 4096.", static text =>
                    ParseSize(text, allowIncrement: false).Bytes
                ),
                Bytes(
                    "--object-size",
                    "Size of the volume's backing objects; must be a power of two.",
                    "4MiB",
                    32 << 20
                ),
                (cli, path, size, objectSize) =>
                    ChangeAsync(
                        cli,
                        path,
                        pool => pool.CreateAsync(path.Name, size, (int)objectSize, cli.Token),
                        v => $"created volume {v} ({FormatBytes(v.Size)})"
                    )
            ),
            Define(
                "ls",
                "List volumes and show the state and exclusive lock owner of each.",
                Text("pool", "List only the volumes in this pool.").Optional(),
                async (cli, pool) =>
                    await cli.Show<IReadOnlyList<VolumeView>>(
                        [.. (await cli.Admin.Volumes.ListAsync(pool, cli.Token)).Select(VolumeView.From)],
                        static all =>
                            TextTable.Format("VOLUME|>SIZE|LIMITS|>OPEN|WRITER|STATE", all, v =>
                                [$"{v.Pool}/{v.Name}", FormatBytes(v.Size), v.Limits, v.Open, v.Writer, v.State]
                            )
                    )
            ),
            Define(
                "info",
                "Show a volume's size, allocated space and exclusive lock owner, and the space used by each snapshot.",
                Volume,
                async (cli, path) =>
                    await cli.Show(
                        VolumeView.From(await cli.Admin.Volumes.GetAsync(path, countSpace: true, cli.Token)),
                        v => v.Format()
                    )
            ),
            Define(
                "resize",
                "Resize a volume. A volume can be grown while it is in use.",
                Volume,
                Value("size", "New size (200G, 1.5TiB), or an amount to add (+50G).", static text =>
                    ParseSize(text, allowIncrement: true)
                ),
                Flag(
                    "--allow-shrink",
                    "Allow the volume to shrink. Data beyond the new size is lost. The volume must not be in use."
                ),
                Evict("Shrink the volume even if it is open."),
                (cli, path, size, shrink, force) =>
                    ChangeAsync(
                        cli,
                        path,
                        pool =>
                            size.IsIncrement
                                ? pool.GrowAsync(path.Name, size.Bytes, force, cli.Token)
                                : pool.ResizeAsync(path.Name, size.Bytes, shrink, force, cli.Token),
                        static v => $"resized volume {v} to {FormatBytes(v.Size)}"
                    )
            ),
            Define(
                "rename",
                "Rename a volume, even while it is in use.",
                Volume,
                Text("new-name", "New name of the volume, within the same pool."),
                (cli, path, name) =>
                    ChangeAsync(
                        cli,
                        path,
                        pool => pool.RenameAsync(path.Name, ParseNewName(path, name)!, cli.Token),
                        v => $"renamed volume {path} to {v}"
                    )
            ),
            Define(
                "set",
                "Set a volume's I/O limits, lock mode or labels, even while the volume is in use.",
                Volume,
                Text("variable", "Setting: iops (operations per second), bps (bytes per second), lock, or label."),
                Text(
                    "value",
                    "For iops and bps: a limit such as 1000 or 100MiB, or 0 for no limit. For lock: 'strict' rejects a second writer, and "
                        + "'takeover' lets a second writer fence the first. For label: KEY=VALUE sets a label, and KEY= removes it."
                ),
                (cli, path, variable, value) =>
                {
                    VolumeSettings settings = ParseSetting(variable, value);
                    return ChangeAsync(
                        cli,
                        path,
                        pool => pool.UpdateAsync(path.Name, settings, cli.Token),
                        v => $"set {variable} for volume {v} to {value}"
                    );
                }
            ),
            Define(
                "status",
                "Show the clients of a volume and its snapshots, the lock owner, and any unfinished operation.",
                Volume,
                async (cli, path) =>
                    await cli.Show(
                        VolumeStatusView.From(await cli.Admin.Volumes.GetAsync(path, countSpace: false, cli.Token)),
                        v => v.Format()
                    )
            ),
        ];

    private static Command Remove =>
        Define(
            "rm",
            "Move a volume to the trash. By default, it can be restored for 7 days.",
            Volume,
            Value<TimeSpan?>(
                "--retention TIME",
                "Time to keep the volume in the trash, with a unit; 0s deletes it immediately. Default: 7d.",
                static text =>
                    QuantityParser.ParseDuration(text) is { } time && (time == TimeSpan.Zero || char.IsLetter(text[^1]))
                        ? time
                        : throw Invalid("retention", text, "a number and a unit, such as 12h or 7d")
            ),
            Evict("Remove the volume even if it or one of its snapshots is open."),
            async (cli, path, given, force) =>
            {
                TimeSpan retention = given ?? VolumeTrash.DefaultRetention;
                (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
                await pool.RemoveAsync(volume, retention, force, cli.Token);
                await Show(
                    cli,
                    volume,
                    retention > TimeSpan.Zero && volume.Operation != VolumeOperation.Import
                        ? $"moved volume {volume} to the trash; run 'cairn volume trash restore {volume}' within {FormatDuration(retention)} to "
                            + $"restore it"
                        : $"removed volume {volume}"
                );
            }
        );

    private static Command Trash =>
        Group(
            "trash",
            "Manage the volumes in the trash.",
            Define("ls", "List the volumes in a pool's trash.", PoolName, async (cli, pool) =>
                await cli.Show<IReadOnlyList<TrashEntryView>>(
                    [
                        .. (await (await cli.Admin.Volumes.OpenPoolAsync(pool, cli.Token)).Trash.ListAsync(cli.Token))
                            .OrderBy(static t => t.Removed)
                            .Select(t => new TrashEntryView(
                                t.Volume.Pool,
                                t.Volume.Name,
                                t.Volume.Id,
                                t.Volume.Size,
                                t.Removed.ToUnixTimeMilliseconds(),
                                t.IsBeingDeleted,
                                t.IsKeptForSnapshots
                            )),
                    ],
                    static all => TextTable.Format("VOLUME|>SIZE|REMOVED|ID|STATE", all, static v => [
                                $"{v.Pool}/{v.Name}",
                                FormatBytes(v.Size),
                                FormatTimestamp(v.RemovedUnixMs),
                                v.Id,
                                v.Deleting ? "being deleted"
                                : v.KeptForSnapshots ? "kept for its snapshots"
                                : "restorable",
                            ])
                )
            ),
            Define(
                "restore",
                "Restore a volume from the trash.",
                PathOf("volume", "Original name of the volume, as POOL/NAME. If the name is ambiguous, use POOL/ID."),
                Text("new-name", "Name of the restored volume. Default: its original name.").Optional(),
                (cli, path, name) =>
                    ChangeAsync(
                        cli,
                        path,
                        pool => pool.Trash.RestoreAsync(path.Name, ParseNewName(path, name), cli.Token),
                        v => $"restored volume {v}"
                    )
            ),
            Define(
                "purge",
                "Permanently delete a volume from the trash. This cannot be undone.",
                PathOf("volume", "Original name or ID of the volume, as POOL/NAME or POOL/ID."),
                async (cli, path) =>
                {
                    await (await OpenAsync(cli, path)).Trash.PurgeAsync(path.Name, cli.Token);
                    await Show(cli, $"deleting the data of {path} in the background");
                }
            )
        );

    private static Command BreakLock =>
        Define(
            "break-lock",
            "Break a volume's exclusive lock, for example after the owner's host has failed. The owner is fenced, and the next writer "
                + "acquires the lock. If the volume is not locked, this command instead readmits virtual machines that were rejected because "
                + "another client wrote to the volume. Restart them first: their caches may be stale.",
            Volume,
            Text(
                "--host NAME",
                "Fence only the specified host, disconnecting all of its readers and writers. Other hosts are not affected. "
                    + "Specify a host or client name as shown by 'cairn volume status'."
            ),
            async (cli, path, host) =>
            {
                (VolumePool pool, VolumeInfo volume) = host is ""
                    ? throw Usage("--host requires a host or client name")
                    : await FindAsync(cli, path);
                if (host is not null)
                {
                    int handles = await pool.FenceAsync(volume, host, cli.Token);
                    string users = string.Join(", ", volume.Users.Select(static u => u.Host).Distinct());
                    string note =
                        handles > 0 || users.Length == 0 ? "" : $"; check the host name: the volume is open on {users}";
                    await Show(
                        cli,
                        volume,
                        $"fenced {host} from volume {volume} ({Pluralize(handles, "open handle")}){note}"
                    );
                    return;
                }

                bool isLocked = pool.GetLockOwners(volume).Count > 0;
                await pool.BreakLockAsync(volume, cli.Token);
                await Show(
                    cli,
                    volume,
                    isLocked
                        ? $"broke the lock on volume {volume}"
                        : $"volume {volume} was not locked; fenced clients can write again once they have been restarted"
                );
            }
        );

    private static Command Publish =>
        Define(
            "publish",
            "Give a client that has the profile volume-host access to a volume, as the Kubernetes driver does.",
            Volume,
            Text("client", "Name of the client, such as client.node1."),
            Flag("--read-only", "Allow the client only to read."),
            Flag("--shared", "Allow the volume to be published to other clients as well."),
            (cli, path, client, readOnly, shared) =>
                ChangeAsync(
                    cli,
                    path,
                    pool => pool.Provisioning.PublishAsync(path.Name, new(client, readOnly, shared), cli.Token),
                    v => $"published volume {v} to {client}"
                )
        );

    private static Command Unpublish =>
        Define(
            "unpublish",
            "End a client's access to a published volume, and fence it.",
            Volume,
            Text("client", "Name of the client. Default: all clients.").Optional(),
            async (cli, path, client) =>
            {
                (VolumePool pool, VolumeInfo volume) = client is ""
                    ? throw Usage("the client name is empty")
                    : await FindAsync(cli, path);
                await pool.Provisioning.UnpublishAsync(volume, client, cli.Token);
                await Show(
                    cli,
                    volume,
                    client is null || volume.Publications.Any(p => p.Host == client)
                        ? $"unpublished volume {volume} from {client ?? "all clients"}"
                        : $"volume {volume} was not published to {client}"
                );
            }
        );

    private static Command[] Mirroring =>
        [
            Define(
                "demote",
                "Make the primary copy of a mirrored volume read-only. Its next backup hands over to the other copy.",
                Volume,
                Evict("Demote the volume even if it is open."),
                (cli, path, force) =>
                    ChangeAsync(
                        cli,
                        path,
                        pool => pool.Mirrors.DemoteAsync(path.Name, force, cli.Token),
                        static v =>
                            v.MirrorRole != MirrorRole.Demoted
                                ? $"volume {v} is already a standby"
                                : $"demoted volume {v}; the other copy can be promoted after the next backup, by policy or by 'cairn backup create' "
                                    + "in the cluster that has the target"
                    )
            ),
            Define(
                "promote",
                "Make a copy of a mirrored volume the primary one, which can be written. The other copy must have been demoted and backed up.",
                Volume,
                Force("Promote a standby without its other copy, whose changes since the last backup it then lacks."),
                (cli, path, force) =>
                    ChangeAsync(
                        cli,
                        path,
                        pool => pool.Mirrors.PromoteAsync(path.Name, force, cli.Token),
                        v =>
                            $"promoted volume {v}"
                            + (
                                force && v.Synchronized is { } at
                                    ? $", last backed up at {FormatTimestamp(at.ToUnixTimeMilliseconds())}"
                                    : ""
                            )
                    )
            ),
            Define(
                "unmirror",
                "Stop mirroring a primary volume, and remove its mirror snapshots. The other copy is not removed.",
                Volume,
                (cli, path) =>
                    ChangeAsync(
                        cli,
                        path,
                        pool => pool.Mirrors.DisableAsync(path.Name, cli.Token),
                        static v =>
                            $"volume {v} is no longer mirrored; a backup policy that selects it will mirror it again"
                    )
            ),
        ];

    public static Command Create() =>
        Group(
            "volume",
            "Manage volumes: block devices for virtual machines and hosts.",
            [
                .. Basics,
                Remove,
                Trash,
                BreakLock,
                Publish,
                Unpublish,
                .. Mirroring,
                .. SnapshotCommands.All,
                .. VolumeTransferCommands.All,
                .. AttachCommands.All,
                BenchCommands.OnVolumes,
            ]
        );

    /// <param name="hasSnapshot">Whether the path must name a snapshot or must not, or null if it may.</param>
    public static Parameter<VolumePath> PathOf(string name, string description, bool? hasSnapshot = false) =>
        Value(name, description, text => ParsePath(text, hasSnapshot));

    /// <inheritdoc cref="PathOf"/>
    public static VolumePath ParsePath(string text, bool? hasSnapshot) =>
        VolumePath.Parse(text) is { } path && hasSnapshot != (path.Snapshot is null)
            ? path
            : throw (
                hasSnapshot == true
                    ? Invalid("snapshot name", text, "POOL/NAME@SNAPSHOT")
                    : Invalid(
                        "volume name",
                        text,
                        hasSnapshot is null ? "POOL/NAME or POOL/NAME@SNAPSHOT" : "POOL/NAME"
                    )
            );

    public static Parameter<bool> Evict(string description) =>
        Force($"{description} Affected clients are disconnected and get I/O errors.");

    public static Task<VolumePool> OpenAsync(Invocation cli, VolumePath path) =>
        cli.Admin.Volumes.OpenPoolAsync(path.Pool, cli.Token);

    public static async Task<(VolumePool Pool, VolumeInfo Volume)> FindAsync(Invocation cli, VolumePath path)
    {
        VolumePool pool = await OpenAsync(cli, path);
        return (pool, await pool.GetAsync(path.Name, cli.Token));
    }

    public static async Task ChangeAsync(
        Invocation cli,
        VolumePath path,
        Func<VolumePool, Task<VolumeInfo>> change,
        Func<VolumeInfo, string> describe
    )
    {
        VolumeInfo changed = await change(await OpenAsync(cli, path));
        await Show(cli, changed, describe(changed));
    }

    public static Task Show(Invocation cli, VolumeInfo volume, string message) =>
        cli.Show(new VolumeChangeView(message, volume.Pool, volume.Name, volume.Id, volume.Size), _ => [message]);

    public static Task Show(Invocation cli, string message) => cli.Show(new MessageView(message), _ => [message]);

    private static (long Bytes, bool IsIncrement) ParseSize(string text, bool allowIncrement)
    {
        bool isIncrement = allowIncrement && text.StartsWith('+');
        long bytes = QuantityParser.ParseBytes(isIncrement ? text[1..] : text)
            ?? throw Invalid(
                "size",
                text,
                $"a value such as 100G, 1.5TiB or 4096{(allowIncrement ? ", or an increment such as +50G" : "")}"
            );
        return (bytes, isIncrement);
    }

    /// <summary>The new name may repeat the pool.</summary>
    private static string? ParseNewName(VolumePath old, string? name) =>
        VolumePath.Parse(name ?? "") is not { } to ? name
        : to.Pool == old.Pool && to.Snapshot is null ? to.Name
        : throw new AdminException(
            ErrorCode.InvalidArgument,
            "cannot move a volume to another pool by renaming it; use 'cairn volume move'"
        );

    private static VolumeSettings ParseSetting(string variable, string value)
    {
        AdminException Expected(string expected) =>
            Usage($"invalid value '{value}' for {variable}: expected {expected}");
        long ParseLimit() => QuantityParser.ParseBytes(value) ?? throw Expected("a limit such as 1000 or 100MiB");
        return variable switch
        {
            "iops" => new() { OperationsPerSecond = ParseLimit() },
            "bps" => new() { BytesPerSecond = ParseLimit() },
            "lock" => value is "strict" or "takeover"
                ? new() { HasStrictLock = value == "strict" }
                : throw Expected("strict or takeover"),
            "label" => value.Split('=', 2) is [{ Length: > 0 } key, var text]
                ? new() { Labels = new Dictionary<string, string> { [key] = text } }
                : throw Expected("KEY=VALUE"),
            _ => throw Usage($"unknown volume setting '{variable}': expected iops, bps, lock or label"),
        };
    }
}

/// <summary>The result of a command that has nothing else to report.</summary>
internal sealed record MessageView(string Message);

/// <summary>The result of a command that changed a volume.</summary>
internal sealed record VolumeChangeView(string Message, string Pool, string Name, string Id, long Size);

internal sealed record TrashEntryView(
    string Pool,
    string Name,
    string Id,
    long Size,
    long RemovedUnixMs,
    bool Deleting,
    bool KeptForSnapshots
);

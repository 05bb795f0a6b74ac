using Cairn.Admin.Operations;
using Cairn.Admin.Volumes;
using Cairn.Cli.Commands;
using Cairn.Cli.Shell;
using Cairn.Hosting;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume`.</summary>
internal static class VolumeCommands
{
    private const long MaxObjectSize = 32 << 20;

    public static Parameter<VolumePath> Volume => PathOf("volume", "Volume, as POOL/NAME.");

    private static Command[] Basics =>
        [DefineCreate(), DefineList(), DefineInfo(), DefineResize(), DefineRename(), DefineSet(), DefineStatus()];

    private static Command[] Mirroring => [DefineDemote(), DefinePromote(), DefineUnmirror()];

    public static Command Create() =>
        Group(
            "volume",
            "Manage volumes: block devices for virtual machines and hosts.",
            [
                .. Basics,
                DefineRemove(),
                DefineTrashGroup(),
                DefineBreakLock(),
                DefineReadmit(),
                DefinePublish(),
                DefineUnpublish(),
                .. Mirroring,
                .. SnapshotCommands.All,
                .. VolumeTransferCommands.All,
                .. AttachCommands.All,
                BenchCommands.OnVolumes,
            ]
        );

    /// <summary>Creates an argument that names a volume or a snapshot.</summary>
    public static Parameter<VolumePath> PathOf(
        string name,
        string description,
        VolumePathKind kind = VolumePathKind.Volume
    ) => Value(name, description, text => ParsePath(text, kind));

    /// <summary>Creates an argument that names one or more volumes or snapshots.</summary>
    public static Parameter<VolumePath[]> Paths(string name, string description, VolumePathKind kind) =>
        Values(name, description, texts => Array.ConvertAll(texts, text => ParsePath(text, kind)));

    /// <summary>Parses a path, and throws a usage error if it is invalid or of the wrong kind.</summary>
    public static VolumePath ParsePath(string text, VolumePathKind kind)
    {
        VolumePath? path = VolumePath.Parse(text);
        if (path is not null && IsOfKind(path, kind))
        {
            return path;
        }

        throw kind switch
        {
            VolumePathKind.Volume => Invalid("volume name", text, "POOL/NAME"),
            VolumePathKind.Snapshot => Invalid("snapshot name", text, "POOL/NAME@SNAPSHOT"),
            _ => Invalid("volume name", text, "POOL/NAME or POOL/NAME@SNAPSHOT"),
        };
    }

    /// <summary>Creates the --force option of a command that otherwise refuses to change an open volume.</summary>
    public static Parameter<bool> Evict(string description) =>
        Force($"{description} Affected clients are disconnected and get I/O errors.");

    /// <summary>Opens the pool that a path names.</summary>
    public static Task<VolumePool> OpenAsync(Invocation cli, VolumePath path) =>
        cli.Admin.Volumes.OpenPoolAsync(path.Pool, cli.Token);

    /// <summary>Opens the pool that a path names, and looks up the volume. A snapshot in the path is ignored.</summary>
    public static async Task<(VolumePool Pool, VolumeInfo Volume)> FindAsync(Invocation cli, VolumePath path)
    {
        VolumePool pool = await OpenAsync(cli, path);
        VolumeInfo volume = await pool.GetAsync(path.Name, cli.Token);
        return (pool, volume);
    }

    /// <summary>Prints the message about a changed volume. The JSON output also identifies the volume.</summary>
    public static Task Show(Invocation cli, VolumeInfo volume, string message) =>
        cli.Show(new VolumeChangeView(message, volume.Pool, volume.Name, volume.Id, volume.Size), _ => [message]);

    public static Task Show(Invocation cli, string message) => cli.Show(new MessageView(message), _ => [message]);

    private static Command DefineCreate() =>
        Define(
            "create",
            "Create a volume. It uses no space until data is written.",
            Volume,
            Value("size", "Volume size, for example 100G, 1.5TiB or 4096.", ParseSize),
            Bytes(
                "--object-size",
                "Size of the volume's backing objects; must be a power of two.",
                "4MiB",
                MaxObjectSize
            ),
            CreateAsync
        );

    private static async Task CreateAsync(Invocation cli, VolumePath path, long size, long objectSize)
    {
        VolumePool pool = await OpenAsync(cli, path);
        VolumeInfo volume = await pool.CreateAsync(path.Name, size, (int)objectSize, cli.Token);
        await Show(cli, volume, $"created volume {volume} ({FormatBytes(volume.Size)})");
    }

    private static Command DefineList() =>
        Define(
            "ls",
            "List volumes and show the used space, state and exclusive lock owner of each.",
            Text("pool", "List only the volumes in this pool.").Optional(),
            ListAsync
        );

    private static async Task ListAsync(Invocation cli, string? pool)
    {
        IReadOnlyList<VolumeReport> reports = await cli.Admin.Volumes.ListWithUsageAsync(pool, cli.Token);
        IReadOnlyList<VolumeView> views = [.. reports.Select(VolumeView.From)];
        await cli.Show(views, FormatVolumes);
    }

    private static IEnumerable<string> FormatVolumes(IReadOnlyList<VolumeView> volumes) =>
        TextTable.Format("VOLUME|>SIZE|>USED|LIMITS|>OPEN|WRITER|STATE", volumes, static volume =>
            [
                $"{volume.Pool}/{volume.Name}",
                FormatBytes(volume.Size),
                VolumeView.FormatUsage(volume.Used),
                volume.Limits,
                volume.Open,
                volume.Writer,
                volume.State,
            ]
        );

    private static Command DefineInfo() =>
        Define(
            "info",
            "Show a volume's size, used space and exclusive lock owner, and the space used by each snapshot.",
            Volume,
            ShowInfoAsync
        );

    private static async Task ShowInfoAsync(Invocation cli, VolumePath path)
    {
        VolumeReport report = await cli.Admin.Volumes.GetAsync(path, countSpace: true, cli.Token);
        await cli.Show(VolumeView.From(report), static view => view.Format());
    }

    private static Command DefineResize() =>
        Define(
            "resize",
            "Resize a volume. A volume can be grown while it is in use.",
            Volume,
            Value("size", "New size (200G, 1.5TiB), or an amount to add (+50G).", ParseNewSize),
            Flag(
                "--allow-shrink",
                "Allow the volume to shrink. Data beyond the new size is lost. The volume must not be in use."
            ),
            Evict("Shrink the volume even if it is open."),
            Flag("--no-wait", "Return as soon as the volume has shrunk. The cluster frees the discarded data."),
            ResizeAsync
        );

    private static async Task ResizeAsync(
        Invocation cli,
        VolumePath path,
        NewSize size,
        bool allowShrink,
        bool force,
        bool noWait
    )
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        if (allowShrink && !size.IsIncrement)
        {
            StartedOperation<VolumeInfo> shrink = await cli.Admin.Volumes.BeginShrinkAsync(
                volume,
                size.Bytes,
                force,
                cli.Token
            );
            await OperationCommands.RunAsync(cli, path.Name, shrink, noWait, (shrunk, _) => ShowResized(cli, shrunk));
            return;
        }

        VolumeInfo grown = size.IsIncrement
            ? await pool.GrowAsync(volume, size.Bytes, force, cli.Token)
            : await pool.ResizeAsync(volume, size.Bytes, allowShrink: false, force, cli.Token);
        await ShowResized(cli, grown);
    }

    private static Task ShowResized(Invocation cli, VolumeInfo volume) =>
        Show(cli, volume, $"resized volume {volume} to {FormatBytes(volume.Size)}");

    private static Command DefineRename() =>
        Define(
            "rename",
            "Rename a volume, even while it is in use.",
            Volume,
            Text("new-name", "New name of the volume, within the same pool."),
            RenameAsync
        );

    private static async Task RenameAsync(Invocation cli, VolumePath path, string newName)
    {
        VolumePool pool = await OpenAsync(cli, path);
        VolumeInfo volume = await pool.RenameAsync(path.Name, ParseNewName(path, newName), cli.Token);
        await Show(cli, volume, $"renamed volume {path} to {volume}");
    }

    private static Command DefineSet() =>
        Define(
            "set",
            "Set a volume's I/O limits, lock mode or labels, even while the volume is in use.",
            Volume,
            Text("variable", "Setting: iops (operations per second), bps (bytes per second), lock, or label."),
            Text(
                "value",
                "For iops and bps: a limit such as 1000 or 100MiB, or 0 for no limit. For lock: "
                    + "'strict' rejects a second writer, and 'takeover' lets a second writer fence the first. "
                    + "For label: KEY=VALUE sets a label, and KEY= removes it."
            ),
            SetAsync
        );

    private static async Task SetAsync(Invocation cli, VolumePath path, string variable, string value)
    {
        VolumeSettings settings = ParseSetting(variable, value);
        VolumePool pool = await OpenAsync(cli, path);
        VolumeInfo volume = await pool.UpdateAsync(path.Name, settings, cli.Token);
        await Show(cli, volume, $"set {variable} for volume {volume} to {value}");
    }

    private static Command DefineStatus() =>
        Define(
            "status",
            "Show the clients of a volume and its snapshots, the lock owner, and any unfinished operation.",
            Volume,
            ShowStatusAsync
        );

    private static async Task ShowStatusAsync(Invocation cli, VolumePath path)
    {
        VolumeReport report = await cli.Admin.Volumes.GetAsync(path, countSpace: false, cli.Token);
        await cli.Show(VolumeStatusView.From(report), static view => view.Format());
    }

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Move a volume to the trash. By default, it can be restored for 7 days.",
            Volume,
            Value<TimeSpan?>(
                "--retention TIME",
                "Time to keep the volume in the trash, with a unit; 0s deletes it immediately. Default: 7d.",
                ParseRetention
            ),
            Evict("Remove the volume even if it or one of its snapshots is open."),
            RemoveAsync
        );

    private static async Task RemoveAsync(Invocation cli, VolumePath path, TimeSpan? givenRetention, bool force)
    {
        TimeSpan retention = givenRetention ?? VolumeTrash.DefaultRetention;
        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        await pool.RemoveAsync(volume, retention, force, cli.Token);

        string message = $"removed volume {volume}";
        bool isRestorable = retention > TimeSpan.Zero && volume.Operation != VolumeOperation.Import;
        if (isRestorable)
        {
            message =
                $"moved volume {volume} to the trash; "
                + $"run 'cairn volume trash restore {volume}' within {FormatDuration(retention)} to restore it";
        }

        await Show(cli, volume, message);
    }

    private static Command DefineTrashGroup() =>
        Group("trash", "Manage the volumes in the trash.", DefineTrashList(), DefineTrashRestore(), DefineTrashPurge());

    private static Command DefineTrashList() =>
        Define("ls", "List the volumes in a pool's trash.", PoolName, ListTrashAsync);

    private static async Task ListTrashAsync(Invocation cli, string poolName)
    {
        VolumePool pool = await cli.Admin.Volumes.OpenPoolAsync(poolName, cli.Token);
        IReadOnlyList<TrashedVolume> trash = await pool.Trash.ListAsync(cli.Token);
        IReadOnlyList<TrashEntryView> views = [.. trash.OrderBy(static entry => entry.Removed).Select(ToView)];
        await cli.Show(views, FormatTrash);
    }

    private static TrashEntryView ToView(TrashedVolume entry) =>
        new(
            entry.Volume.Pool,
            entry.Volume.Name,
            entry.Volume.Id,
            entry.Volume.Size,
            entry.Removed.ToUnixTimeMilliseconds(),
            entry.IsBeingDeleted,
            entry.IsKeptForSnapshots
        );

    private static IEnumerable<string> FormatTrash(IReadOnlyList<TrashEntryView> entries) =>
        TextTable.Format("VOLUME|>SIZE|REMOVED|ID|STATE", entries, static entry =>
            [
                $"{entry.Pool}/{entry.Name}",
                FormatBytes(entry.Size),
                FormatTimestamp(entry.RemovedUnixMs),
                entry.Id,
                FormatState(entry),
            ]
        );

    private static string FormatState(TrashEntryView entry)
    {
        if (entry.Deleting)
        {
            return "being deleted";
        }

        return entry.KeptForSnapshots ? "kept for its snapshots" : "restorable";
    }

    private static Command DefineTrashRestore() =>
        Define(
            "restore",
            "Restore a volume from the trash.",
            PathOf("volume", "Original name of the volume, as POOL/NAME. If the name is ambiguous, use POOL/ID."),
            Text("new-name", "Name of the restored volume. Default: its original name.").Optional(),
            RestoreFromTrashAsync
        );

    private static async Task RestoreFromTrashAsync(Invocation cli, VolumePath path, string? givenName)
    {
        VolumePool pool = await OpenAsync(cli, path);
        string? newName = givenName is null ? null : ParseNewName(path, givenName);
        VolumeInfo volume = await pool.Trash.RestoreAsync(path.Name, newName, cli.Token);
        await Show(cli, volume, $"restored volume {volume}");
    }

    private static Command DefineTrashPurge() =>
        Define(
            "purge",
            "Permanently delete a volume from the trash. This cannot be undone.",
            PathOf("volume", "Original name or ID of the volume, as POOL/NAME or POOL/ID."),
            PurgeAsync
        );

    private static async Task PurgeAsync(Invocation cli, VolumePath path)
    {
        VolumePool pool = await OpenAsync(cli, path);
        await pool.Trash.PurgeAsync(path.Name, cli.Token);
        await Show(cli, $"deleting the data of {path} in the background");
    }

    private static Command DefineBreakLock() =>
        Define(
            "break-lock",
            "Break a volume's exclusive lock, for example after the owner's host has failed. "
                + "The owner is fenced, and the next writer acquires the lock.",
            Volume,
            Text(
                "--host NAME",
                "Fence only the specified host, disconnecting all of its readers and writers. "
                    + "Other hosts are not affected. Specify a host or client name as shown by 'cairn volume status'."
            ),
            (cli, path, host) => host is null ? BreakLockAsync(cli, path) : FenceHostAsync(cli, path, host)
        );

    private static async Task BreakLockAsync(Invocation cli, VolumePath path)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        bool wasLocked = pool.GetLockOwners(volume).Count > 0;
        await pool.BreakLockAsync(volume, cli.Token);

        string message = wasLocked ? $"broke the lock on volume {volume}" : $"volume {volume} was not locked";
        await Show(cli, volume, message);
    }

    private static async Task FenceHostAsync(Invocation cli, VolumePath path, string host)
    {
        if (host.Length == 0)
        {
            throw Usage("--host requires a host or client name");
        }

        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        int fencedHandles = await pool.FenceAsync(volume, host, cli.Token);

        string message = $"fenced {host} from volume {volume} ({Pluralize(fencedHandles, "open handle")})";
        string openOn = string.Join(", ", volume.Users.Select(static user => user.Host).Distinct());
        if (fencedHandles == 0 && openOn.Length > 0)
        {
            message += $"; check the host name: the volume is open on {openOn}";
        }

        await Show(cli, volume, message);
    }

    private static Command DefineReadmit() =>
        Define(
            "readmit",
            "Readmit remote or named NBD clients that are refused even after their restart, because they had lost "
                + "the lock or the volume had been replaced. Stop them first: a stale cache would corrupt the volume. "
                + "This also forgets revoked devices and the fenced devices of silent hosts, which prevent migrations.",
            Volume,
            Confirm("Confirm that these clients have been stopped. Without this option, the command names them."),
            ReadmitAsync
        );

    private static async Task ReadmitAsync(Invocation cli, VolumePath path, bool confirm)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        int clients = await pool.ReadmitAsync(volume, confirm, cli.Token);
        await Show(cli, volume, $"readmitted {Pluralize(clients, "client")} of volume {volume}");
    }

    private static Command DefinePublish() =>
        Define(
            "publish",
            "Give a client that has the profile volume-host access to a volume, as the Kubernetes driver does.",
            Volume,
            Text("client", "Name of the client, such as client.node1."),
            Flag("--read-only", "Allow the client only to read."),
            Flag("--shared", "Allow the volume to be published to other clients as well."),
            PublishAsync
        );

    private static async Task PublishAsync(Invocation cli, VolumePath path, string client, bool readOnly, bool shared)
    {
        VolumePool pool = await OpenAsync(cli, path);
        VolumePublication publication = new(client, readOnly, shared);
        VolumeInfo volume = await pool.Provisioning.PublishAsync(path.Name, publication, cli.Token);
        string access = readOnly ? "read" : "read and write";
        await Show(cli, volume, $"published volume {volume} to {client}, which can now {access} it");
    }

    private static Command DefineUnpublish() =>
        Define(
            "unpublish",
            "End a client's access to a published volume, and fence it.",
            Volume,
            Text("client", "Name of the client. Default: all clients.").Optional(),
            UnpublishAsync
        );

    /// <summary>Ends a client's access to a published volume, or that of all clients if the client is null.</summary>
    private static async Task UnpublishAsync(Invocation cli, VolumePath path, string? client)
    {
        if (client == "")
        {
            throw Usage("the client name is empty");
        }

        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        await pool.Provisioning.UnpublishAsync(volume, client, cli.Token);

        // The volume was looked up before the change, so it still lists the publications that have just ended.
        string message;
        if (client is null)
        {
            string hosts = string.Join(", ", volume.Publications.Select(static publication => publication.Host));
            string list = hosts.Length > 0 ? $": {hosts}" : "";
            message = $"unpublished volume {volume} from all clients{list}";
        }
        else if (volume.Publications.Any(publication => publication.Host == client))
        {
            message = $"unpublished volume {volume} from {client}";
        }
        else
        {
            message = $"volume {volume} was not published to {client}";
        }

        await Show(cli, volume, message);
    }

    private static Command DefineDemote() =>
        Define(
            "demote",
            "Make the primary copy of a mirrored volume read-only. Its next backup hands over to the other copy.",
            Volume,
            Evict("Demote the volume even if it is open."),
            DemoteAsync
        );

    private static async Task DemoteAsync(Invocation cli, VolumePath path, bool force)
    {
        VolumePool pool = await OpenAsync(cli, path);
        VolumeInfo volume = await pool.Mirrors.DemoteAsync(path.Name, force, cli.Token);
        if (volume.MirrorRole != MirrorRole.Demoted)
        {
            await Show(cli, volume, $"volume {volume} is already a standby");
            return;
        }

        string message =
            $"demoted volume {volume}; the other copy can be promoted after the next backup, "
            + "by policy or by 'cairn backup create' in the cluster that has the target";
        await Show(cli, volume, message);
    }

    private static Command DefinePromote() =>
        Define(
            "promote",
            "Make a copy of a mirrored volume the primary one, which can be written. "
                + "The other copy must have been demoted and backed up.",
            Paths(
                "volume",
                "Volumes to promote, as POOL/NAME. The members of a group get the content of one instant.",
                VolumePathKind.Volume
            ),
            Force("Promote a standby without its other copy, whose changes since the last backup it then lacks."),
            Flag("--ignore-group", "Give each standby its newest backup, even if the rest of its group lacks that."),
            PromoteAsync
        );

    private static async Task PromoteAsync(Invocation cli, VolumePath[] paths, bool force, bool ignoreGroup)
    {
        List<(VolumePool, VolumeReference)> volumes = [];
        foreach (VolumePath path in paths)
        {
            volumes.Add((await OpenAsync(cli, path), path.Name));
        }

        List<MirrorPromotion> promotions = [];
        if (ignoreGroup)
        {
            foreach ((VolumePool pool, VolumeReference volume) in volumes)
            {
                VolumeInfo promoted = await pool.Mirrors.PromoteAsync(volume, force, cli.Token);
                promotions.Add(new MirrorPromotion(promoted, RolledBackTo: ""));
            }
        }
        else
        {
            promotions.AddRange(await VolumeMirrors.PromoteGroupAsync(volumes, force, cli.Token));
        }

        IReadOnlyList<VolumeChangeView> views =
        [
            .. promotions.Select(promotion => DescribePromotion(promotion, force)),
        ];
        await cli.Show(views, static all => all.Select(static view => view.Message));
    }

    private static VolumeChangeView DescribePromotion(MirrorPromotion promotion, bool force)
    {
        VolumeInfo volume = promotion.Volume;
        string message = $"promoted volume {volume}";
        if (volume.MirrorSource != "")
        {
            message += $", the copy of {volume.MirrorSource}";
        }

        if (promotion.RolledBackTo != "")
        {
            message += $", rolled back to {promotion.RolledBackTo}, the newest snapshot of its whole group";
        }
        else if (force && volume.Synchronized is not null)
        {
            long lastBackupUnixMs = volume.Synchronized.Value.ToUnixTimeMilliseconds();
            message += $", last backed up at {FormatTimestamp(lastBackupUnixMs)}";
        }

        return new VolumeChangeView(message, volume.Pool, volume.Name, volume.Id, volume.Size);
    }

    private static Command DefineUnmirror() =>
        Define(
            "unmirror",
            "Stop mirroring a primary volume. The other copy is not removed. In the cluster that has the target, the "
                + "mirror's snapshots are removed. In the other one, they are kept as ordinary snapshots.",
            Volume,
            UnmirrorAsync
        );

    private static async Task UnmirrorAsync(Invocation cli, VolumePath path)
    {
        VolumePool pool = await OpenAsync(cli, path);
        VolumeInfo volume = await pool.Mirrors.DisableAsync(path.Name, cli.Token);

        string message = $"volume {volume} is no longer mirrored; a backup policy that selects it will mirror it again";
        await Show(cli, volume, message);
    }

    private static bool IsOfKind(VolumePath path, VolumePathKind kind) =>
        kind switch
        {
            VolumePathKind.Volume => path.Snapshot is null,
            VolumePathKind.Snapshot => path.Snapshot is not null,
            _ => true,
        };

    private static long ParseSize(string text) =>
        QuantityParser.ParseBytes(text) ?? throw Invalid("size", text, "a value such as 100G, 1.5TiB or 4096");

    private static NewSize ParseNewSize(string text)
    {
        bool isIncrement = text.StartsWith('+');
        long? bytes = QuantityParser.ParseBytes(isIncrement ? text[1..] : text);
        if (bytes is null)
        {
            throw Invalid("size", text, "a value such as 100G, 1.5TiB or 4096, or an increment such as +50G");
        }

        return new NewSize(bytes.Value, isIncrement);
    }

    /// <summary>Parses a duration, which must have a unit unless it is zero.</summary>
    private static TimeSpan? ParseRetention(string text)
    {
        TimeSpan? retention = QuantityParser.ParseDuration(text);
        if (retention == TimeSpan.Zero)
        {
            return retention;
        }

        if (retention is null || !char.IsLetter(text[^1]))
        {
            throw Invalid("retention", text, "a number and a unit, such as 12h or 7d");
        }

        return retention;
    }

    /// <summary>
    /// Returns a volume's new name, which the user can write as NAME or, with the same pool, as POOL/NAME.
    /// </summary>
    private static string ParseNewName(VolumePath old, string text)
    {
        VolumePath? path = VolumePath.Parse(text);
        if (path is null)
        {
            return text;
        }

        if (path.Pool != old.Pool || path.Snapshot is not null)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "cannot move a volume to another pool by renaming it; use 'cairn volume move'"
            );
        }

        return path.Name;
    }

    private static VolumeSettings ParseSetting(string variable, string value) =>
        variable switch
        {
            "iops" => new VolumeSettings { OperationsPerSecond = ParseLimit(variable, value) },
            "bps" => new VolumeSettings { BytesPerSecond = ParseLimit(variable, value) },
            "lock" => ParseLockMode(value),
            "label" => ParseLabel(value),
            _ => throw Usage($"unknown volume setting '{variable}': expected iops, bps, lock or label"),
        };

    private static long ParseLimit(string variable, string value) =>
        QuantityParser.ParseBytes(value) ?? throw InvalidSetting(variable, value, "a limit such as 1000 or 100MiB");

    private static VolumeSettings ParseLockMode(string value)
    {
        if (value is not ("strict" or "takeover"))
        {
            throw InvalidSetting("lock", value, "strict or takeover");
        }

        return new VolumeSettings { HasStrictLock = value == "strict" };
    }

    private static VolumeSettings ParseLabel(string value)
    {
        if (value.Split('=', 2) is not [var key, var text] || key.Length == 0)
        {
            throw InvalidSetting("label", value, "KEY=VALUE");
        }

        return new VolumeSettings { Labels = new Dictionary<string, string> { [key] = text } };
    }

    private static AdminException InvalidSetting(string variable, string value, string expected) =>
        Usage($"invalid value '{value}' for {variable}: expected {expected}");

    /// <summary>The argument of `cairn volume resize`: the new size, or the amount to add.</summary>
    private readonly record struct NewSize(long Bytes, bool IsIncrement);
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

using System.Buffers.Binary;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Action = Cairn.Maps.Volumes.VolumeCommand.ActionOneofCase;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Dispatches volume commands, and handles those that create and update a volume. Each command resolves its name,
/// checks the caller's access and makes its change in one step.
/// </summary>
internal static class VolumeCommandHandler
{
    /// <summary>
    /// The limit for one pool, including its trash. Each volume takes about 1 KiB of memory on every monitor.
    /// </summary>
    public const int MaxVolumes = 250_000;

    /// <summary>
    /// The limit for <see cref="PoolCatalog.Bytes"/>. Without labels, a volume takes about 100 bytes, and a snapshot
    /// 20.
    /// </summary>
    public const long MaxCatalogBytes = 64 << 20;

    public const int MaxTargets = 1000;

    /// <summary>
    /// A record has to fit into one omap operation, together with the entries that the completion of a job adds.
    /// </summary>
    private const int MaxSizeHistory = 5000;

    private const int MaxLabels = 32;
    private const int MaxTextLength = 255;
    private const uint DefaultObjectBytes = 4 << 20;

    public static ChangeResult Apply(Draft draft, Command envelope, string entity, ulong salt)
    {
        VolumeCommand command = envelope.Volume;
        if (draft.Map.VolumeFences is null)
        {
            return ChangeResult.Invalid(
                ErrorCode.VolumeCatalogLoading,
                "the new cluster has not enabled its volume catalog yet"
            );
        }

        return CatalogEditor.Run(draft, entity, editor =>
        {
            VolumeRefusedException.ThrowIf(Validate(command));
            string id = CreateVolumeId(envelope.Id.Span, salt);
            string message = command.ActionCase switch
            {
                Action.Create => Create(editor, command, command.Create, id),
                Action.Provision => Provision(editor, command, id),
                Action.Update => Update(editor, command.Volumes[0], command.Update),
                Action.Publish => VolumePublishHandler.Publish(editor, command),
                Action.Unpublish => VolumePublishHandler.Unpublish(editor, command),
                Action.MarkFormatting => VolumePublishHandler.MarkFormatting(editor, command),
                Action.Remove or Action.RemoveDeferred => VolumeTrashHandler.Remove(editor, command),
                Action.Undelete => VolumeTrashHandler.Undelete(editor, command),
                Action.Purge => VolumeTrashHandler.Purge(editor, command),
                Action.Open => VolumeOpenHandler.Open(editor, command),
                Action.Close => VolumeOpenHandler.Close(editor, command),
                Action.BreakLock => VolumeLockHandler.BreakLock(editor, command),
                Action.BeginJob => VolumeJobHandler.Begin(editor, command),
                Action.FinishJob => VolumeJobHandler.Finish(editor, command),
                Action.SnapshotCreate => VolumeSnapshotHandler.Create(editor, command),
                Action.SnapshotCommit => VolumeSnapshotHandler.Commit(editor, command),
                Action.SnapshotRemove or Action.SnapshotRemoveDeferred => VolumeSnapshotHandler.Remove(editor, command),
                Action.SnapshotSchedule => VolumeSnapshotHandler.Schedule(editor, command),
                Action.MarkDiffBase => VolumeSnapshotHandler.MarkDiffBase(editor, command),
                Action.MovePace => VolumeMoveHandler.Pace(editor, command),
                Action.MoveBegin => VolumeMoveHandler.Begin(editor, command, id),
                Action.MoveStep => VolumeMoveHandler.Step(editor, command),
                Action.MoveCommit => VolumeMoveHandler.Commit(editor, command),
                Action.SetMirror => SetMirror(editor, command, id),
                _ => throw new VolumeRefusedException(
                    ErrorCode.UpgradeRequired,
                    "this monitor's release does not support this command"
                ),
            };
            RequireCatalogCapacity(editor, command);
            return message;
        });
    }

    /// <returns>The validation error, or null.</returns>
    public static string? Validate(VolumeCommand command) =>
        command.Volumes.Count > (command.Describe is { Snapshots: true } ? 1 : MaxTargets)
        || (command.Volumes.Count == 0 && command.Heartbeat is null)
            ? $"specify between 1 and {MaxTargets} volumes"
        : command is { ActionCase: Action.Create or Action.Provision, Volumes.Count: > 2 }
            ? "specify the new volume and at most one parent"
        : command is { ActionCase: Action.MovePace or Action.MoveBegin or Action.MoveCommit, Volumes.Count: not 2 }
            ? "specify the source and the destination"
        : command.Client is not { Id: > 0 } client ? "the client ID is missing"
        : new[]
        {
            client.Host,
            client.Process,
            command.Open?.Endpoint,
            command.BreakLock?.Host,
            command.Snapshot,
            command.Publish?.Entity,
        }
            .Concat(command.Open?.ExportName.Split('/', 2) ?? [])
            .Append(command.SetMirror?.Mirror?.Target)
            .Any(static text => text is not null && (text.Length > MaxTextLength || text.Any(char.IsControl)))
            ? $"host, process, endpoint, export and snapshot names must be printable and at most {MaxTextLength} characters long"
        : null;

    /// <summary>Requires that the record has room for another change of size.</summary>
    public static void RequireSizeHistoryCapacity(CatalogView view, CatalogVolume volume) =>
        VolumeRefusedException.ThrowIf(
            volume.Record.SizeHistory.Count >= MaxSizeHistory
                ? $"volume '{view.GetPath(volume)}' already has snapshots of {MaxSizeHistory} different sizes; remove some snapshots first"
                : null,
            ErrorCode.LimitExceeded
        );

    public static void RequireUnusedName(CatalogView view, long pool, string name)
    {
        VolumeRefusedException.ThrowIf(VolumeNames.Validate(name), ErrorCode.InvalidName);
        VolumeRefusedException.ThrowIf(
            view.GetPool(pool).Names.ContainsKey(name)
                ? $"volume '{name}' already exists in pool '{view.GetPoolName(pool)}'"
                : null,
            ErrorCode.VolumeExists
        );
    }

    /// <summary>Requires that a name is unused, and ends its use as the former name of a moved volume.</summary>
    public static void ClaimName(CatalogEditor editor, long pool, string name)
    {
        RequireUnusedName(editor, pool, name);
        string path = $"{editor.GetPoolName(pool)}/{name}";
        while (editor.FindByFormerPath(path) is { } moved)
        {
            editor.Update(moved, r => r.Former.Where(f => f.Path == path).ToList().ForEach(static f => f.Path = ""));
        }
    }

    /// <summary>
    /// Checks the result of a command that adds records. Those that free space, fence or complete a job always succeed.
    /// </summary>
    private static void RequireCatalogCapacity(CatalogEditor editor, VolumeCommand command)
    {
        bool adds =
            command.ActionCase
                is Action.Create
                    or Action.Update
                    or Action.SnapshotCreate
                    or Action.SnapshotCommit
                    or Action.Provision
                    or Action.MoveBegin
                    or Action.MoveStep
            || command.SetMirror?.Create is not null
            || command.BeginJob?.Kind == VolumeJobKind.ImportDiff;
        foreach (long pool in adds ? command.Volumes.Select(static t => t.Pool).Distinct() : [])
        {
            VolumeRefusedException.ThrowIf(
                editor.Catalog.Pools.GetValueOrDefault(pool)?.Bytes is > MaxCatalogBytes and var bytes
                && bytes > editor.Draft.Volumes.Pools[pool].Bytes
                    ? $"the volume catalog of pool '{editor.GetPoolName(pool)}' is full; remove volumes, snapshots or labels"
                    : null,
                ErrorCode.LimitExceeded
            );
        }
    }

    /// <summary>
    /// A client can repeat its command ID, or search for similar ones. The salt keeps it from recreating the ID of a
    /// volume that has left its pool, or even just the first half, by which it would reach that volume's standby and
    /// backups.
    /// </summary>
    private static string CreateVolumeId(ReadOnlySpan<byte> commandId, ulong salt) =>
        $"{BinaryPrimitives.ReadUInt64BigEndian(commandId) ^ salt:x16}{Convert.ToHexStringLower(commandId[8..])}";

    private static string Provision(CatalogEditor editor, VolumeCommand command, string id)
    {
        VolumeRefusedException.ThrowIf(
            command.Provision.Create is { Import: null } ? null : "the request must create a volume"
        );
        string message = Create(editor, command, command.Provision.Create!, id);
        Update(
            editor,
            new VolumeTarget { Pool = command.Volumes[0].Pool, Id = id },
            command.Provision.Update ?? new VolumeUpdate()
        );
        return message;
    }

    private static string SetMirror(CatalogEditor editor, VolumeCommand command, string id)
    {
        (VolumeMirrorState wanted, VolumeTarget target) = (command.SetMirror.Mirror ?? new(), command.Volumes[0]);
        VolumeRefusedException.ThrowIf(
            VolumeNames.IsValidId(wanted.Id)
            && (wanted.Peer is null || VolumeNames.IsValidId(wanted.Peer.Id))
            && Enum.IsDefined(wanted.Role)
            && wanted.SynchronizedUnixMs is >= 0 and <= VolumeDirectory.MaxTimeMs
                ? null
                : "the state of the mirror is invalid"
        );
        if (command.SetMirror.Create is { } create)
        {
            Create(editor, new VolumeCommand(command) { Create = create }, create, id);
            target = new VolumeTarget { Pool = target.Pool, Id = id };
        }

        CatalogVolume volume = editor.Find(target, VolumeAccess.Use, "mirror this volume");
        VolumeRefusedException.ThrowIf(
            (volume.Record.Mirror?.Version ?? 0) == wanted.Version
                ? null
                : $"the role of '{editor.GetPath(volume)}' has just changed",
            ErrorCode.ConcurrentChange
        );
        if (wanted.Role > VolumeMirrorRole.Primary && !volume.Record.IsSecondary && command.SetMirror.Create is null)
        {
            VolumeJobHandler.RequireSettled(editor, volume);
            volume = VolumeJobHandler.TakeOver(editor, command, volume, "demote");
        }

        editor.Update(volume, r => r.Mirror =
                wanted.Role == VolumeMirrorRole.None
                    ? null
                    : new VolumeMirrorState
                    {
                        Id = wanted.Id,
                        Role = wanted.Role,
                        Target = wanted.Target,
                        SynchronizedUnixMs = wanted.SynchronizedUnixMs,
                        Version = r.Version,
                        // Without unknown fields.
                        Peer = wanted.Peer is { } peer ? new VolumeTarget { Pool = peer.Pool, Id = peer.Id } : null,
                    });
        editor.Reply.Id = volume.Record.Id;
        return $"updated the mirror of volume '{editor.GetPath(volume)}'";
    }

    public static string Create(CatalogEditor editor, VolumeCommand command, VolumeCreate create, string id)
    {
        (long pool, string name) = (command.Volumes[0].Pool, command.Volumes[0].Name);
        PoolCatalog volumes = editor.GetPool(pool);
        editor.Require(VolumeAccess.Use, pool, null, "create volumes");
        if (
            create.Import is not null
            && volumes.Names.TryGetValue(name, out string? existing)
            && volumes.Volumes[existing] is { Record.Job.Kind: VolumeJobKind.Import } abandoned
        )
        {
            editor.RequireClosed(
                abandoned,
                static _ => true,
                command.Force,
                $"import volume '{editor.GetPath(abandoned)}'"
            );
            VolumeTrashHandler.MoveToTrash(editor, abandoned, retentionMs: 0);
        }

        ClaimName(editor, pool, name);
        VolumeRefusedException.ThrowIf(
            volumes.Volumes.Count >= MaxVolumes
                ? $"pool '{editor.GetPoolName(pool)}' already has {MaxVolumes} volumes, including those in the trash"
                : null,
            ErrorCode.LimitExceeded
        );
        VolumeRecord record = command.Volumes is [_, var parent]
            ? CreateCloneRecord(editor, parent, command)
            : new VolumeRecord
            {
                Size = create.Size,
                ObjectSize = create.ObjectSize == 0 ? DefaultObjectBytes : create.ObjectSize,
            };
        VolumeRefusedException.ThrowIf(
            VolumeNames.ValidateSize(record.Size) ?? VolumeNames.ValidateObjectSize(record.ObjectSize)
        );
        (record.Id, record.Name, record.CreatedUnixMs) = (id, name, editor.Draft.StampUnixMs);
        record.Size = VolumeNames.AlignSize(record.Size);
        CatalogVolume volume = new(pool, record);
        VolumeRefusedException.ThrowIf(
            volumes.Volumes.ContainsKey(id) || !editor.GetLock(volume).IsEmpty
                ? "the command ID has been used before"
                : null
        );

        editor.ClaimDirectory(pool);
        volume = editor.Update(volume, static r => r.ValidFrom = r.Version);
        editor.Reply.Id = id;
        if (create.Import is not null)
        {
            VolumeJobHandler.BeginImport(editor, command, volume);
        }

        return $"created volume '{editor.GetPath(volume)}'";
    }

    private static VolumeRecord CreateCloneRecord(CatalogEditor editor, VolumeTarget target, VolumeCommand command)
    {
        bool isLive = command is { Provision: not null, Snapshot.Length: 0 };
        CatalogVolume parent = editor.Find(
            target,
            isLive ? VolumeAccess.Use : VolumeAccess.Read,
            "clone this volume",
            orIfKept: !isLive
        );
        ulong snapshot;
        if (isLive)
        {
            VolumeHandle handle = VolumeSnapshotHandler.FindOwningHandle(editor, command, parent);
            snapshot = handle.Snapshot;
            parent = editor.Put(
                VolumeSnapshotHandler.MarkRemoved(parent, snapshot) with
                {
                    Handles = parent.Handles.Remove(handle),
                }
            );
        }
        else
        {
            snapshot = editor.FindSnapshot(parent, command.Snapshot);
        }

        editor.RequireReadable(parent, snapshot);
        VolumeRefusedException.ThrowIf(
            editor.GetAncestors(parent).All.Count + 1 >= VolumeRecord.MaxAncestors
                ? $"a chain of clones is limited to {VolumeRecord.MaxAncestors} volumes; flatten '{editor.GetPath(parent)}' and remove its "
                    + "older snapshots first"
                : null,
            ErrorCode.LimitExceeded
        );
        ulong size = SizeHistory.GetAtSnapshot(parent.Record, snapshot).Size;
        return new VolumeRecord
        {
            Size = size,
            ObjectSize = parent.Record.ObjectSize,
            Parent = new VolumeParent
            {
                Pool = parent.Pool,
                Id = parent.Record.Id,
                Snapshot = snapshot,
                Size = size,
            },
        };
    }

    private static string Update(CatalogEditor editor, VolumeTarget target, VolumeUpdate update)
    {
        bool setsPolicy = update.HasOperationsPerSecond || update.HasBytesPerSecond || update.HasStrictLock;
        CatalogVolume volume = setsPolicy
            ? editor.Find(target, VolumeAccess.Manage, "change the limits or the lock mode of a volume")
            : editor.Find(target, VolumeAccess.Use, "change this volume");
        if (update.HasName)
        {
            editor.Require(VolumeAccess.Use, volume.Pool, null, "rename volumes");
            ClaimName(editor, volume.Pool, update.Name);
            volume = editor.Catalog.Find(volume.Key)!; // It may have had that name before a move.
        }

        VolumeRefusedException.ThrowIf(
            Math.Max(update.OperationsPerSecond, update.BytesPerSecond) > long.MaxValue
                ? "I/O limits must not be negative"
                : null
        );
        volume =
            update.HasSize ? Grow(editor, volume, update.Size)
            : update.HasSizeIncrement
                ? Grow(editor, volume, volume.Record.Size + Math.Min(update.SizeIncrement, VolumeNames.MaxSize))
            : volume;
        volume = editor.Update(volume, record =>
        {
            record.Name = update.HasName ? update.Name : record.Name;
            record.OperationsPerSecond = update.HasOperationsPerSecond
                ? update.OperationsPerSecond
                : record.OperationsPerSecond;
            record.BytesPerSecond = update.HasBytesPerSecond ? update.BytesPerSecond : record.BytesPerSecond;
            record.StrictLock = update.HasStrictLock ? update.StrictLock : record.StrictLock;
            SetLabels(record, update.Labels);
        });
        editor.Reply.Id = volume.Record.Id;
        return $"updated volume '{editor.GetPath(volume)}'";
    }

    private static CatalogVolume Grow(CatalogEditor editor, CatalogVolume volume, ulong size)
    {
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(size));
        editor.RequireConsistent(volume);
        editor.RequirePrimary(volume);
        size = VolumeNames.AlignSize(size);
        VolumeRefusedException.ThrowIf(
            size < volume.Record.Size
                ? $"cannot shrink volume '{editor.GetPath(volume)}' from {volume.Record.Size} bytes: "
                    + $"data beyond byte {size} would be lost; use --allow-shrink to proceed"
                : null,
            ErrorCode.ConfirmationRequired
        );
        VolumeRefusedException.ThrowIf(
            volume.Record.PreviousSize > 0 ? editor.DescribeJob(volume) : null,
            ErrorCode.VolumeIncomplete
        );
        RequireSizeHistoryCapacity(editor, volume);

        // Makes readers fetch the new size. The new epoch also reveals a later monitor rollback.
        editor.FenceReaders(volume);
        return editor.Update(volume, r =>
            SizeHistory.Set(r, editor.GetSnapshots(volume), size, 0, r.Parent?.Size ?? 0)
        );
    }

    private static void SetLabels(VolumeRecord record, IReadOnlyCollection<Maps.Wire.Option> changes)
    {
        Maps.Wire.Option[] labels =
        [
            .. changes
                .Reverse()
                .Concat(record.Labels)
                .DistinctBy(static l => l.Name)
                .Where(static l => l.Value.Length > 0)
                .OrderBy(static l => l.Name, StringComparer.Ordinal)
                .Select(static l => new Maps.Wire.Option { Name = l.Name, Value = l.Value }), // Without unknown fields.
        ];
        VolumeRefusedException.ThrowIf(
            labels.Length > MaxLabels ? $"a volume can have at most {MaxLabels} labels" : null
        );
        VolumeRefusedException.ThrowIf(
            changes.All(IsValidLabel)
                ? null
                : "a label's name must contain only letters, digits, '-', '_', '.' and '/', its value must be printable, "
                    + $"and each must be at most {MaxTextLength} characters long"
        );
        record.Labels.Clear();
        record.Labels.AddRange(labels);
    }

    private static bool IsValidLabel(Maps.Wire.Option label) =>
        label.Name.Length is > 0 and <= MaxTextLength
        && label.Name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.' or '/')
        && label.Value.Length <= MaxTextLength
        && !label.Value.Any(char.IsControl);
}

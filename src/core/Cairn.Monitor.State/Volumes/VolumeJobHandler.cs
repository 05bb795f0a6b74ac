using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Begins and completes the operations that a client performs on a volume's objects. When a job begins, a single step
/// checks every limit, records the job and invalidates all other handles. Completion can fail only if the job has been
/// superseded. A client can therefore be killed at any point, and the job can be run again from the start.
/// </summary>
internal static class VolumeJobHandler
{
    private const string BeforeImportPrefix = "before-import-";

    public static string Begin(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "change this volume");
        VolumeJob job = new() { Kind = command.BeginJob.Kind, StartedUnixMs = editor.Draft.StampUnixMs };
        VolumeRefusedException.ThrowIf(
            volume.Record.Damage.Length > 0
                ? $"volume '{editor.GetPath(volume)}' is damaged: {volume.Record.Damage}"
                : null,
            ErrorCode.VolumeDamaged
        );
        editor.RequireObjectAccess(volume, Access.Read | Access.Write);
        VolumeCommandHandler.RequireSizeHistoryCapacity(editor, volume);

        if (command.BeginJob.MirrorId != "")
        {
            VolumeRefusedException.ThrowIf(
                volume.Record.Mirror is { Role: VolumeMirrorRole.Standby } mirror
                && mirror.Id == command.BeginJob.MirrorId
                    ? null
                    : $"volume '{editor.GetPath(volume)}' is no longer a standby",
                ErrorCode.ConcurrentChange
            );
        }
        else if (job.Kind is VolumeJobKind.ImportDiff or VolumeJobKind.Shrink)
        {
            editor.RequirePrimary(volume);
        }

        // Undoing an interrupted job is allowed in a full pool: it may need no space.
        if (job.Kind is VolumeJobKind.Restore or VolumeJobKind.ImportDiff && !volume.Record.IsInconsistent)
        {
            RequireQuota(editor, volume);
        }

        volume = job.Kind switch
        {
            VolumeJobKind.Restore => BeginRestore(editor, command, volume, job),
            VolumeJobKind.ImportDiff => BeginDiffImport(editor, command, volume, job),
            VolumeJobKind.Shrink => BeginShrink(editor, command, volume),
            VolumeJobKind.Flatten => BeginFlatten(editor, volume),
            _ => throw new VolumeRefusedException(ErrorCode.InvalidArgument, $"invalid job kind {job.Kind}"),
        };
        Start(editor, command, volume, job);
        return $"started: {editor.DescribeJob(editor.Catalog.Find(volume.Key)!)}";
    }

    public static void BeginImport(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        VolumeJob job = new()
        {
            Kind = VolumeJobKind.Import,
            StartedUnixMs = editor.Draft.StampUnixMs,
            NewSnapshot = command.Create.Import.NewSnapshot,
        };
        editor.RequireObjectAccess(volume, Access.Read | Access.Write);
        editor.RequireSnapshotName(volume, job.NewSnapshot);
        editor.RequireSnapshotCapacity(job.NewSnapshot.Length > 0 ? [volume.Pool] : []);
        RequireQuota(editor, volume);

        Start(editor, command, volume, job);
    }

    public static string Finish(CatalogEditor editor, VolumeCommand command)
    {
        VolumeFinishJob finish = command.FinishJob;
        CatalogVolume volume = editor.Find(
            command.Volumes[0],
            VolumeAccess.Use,
            "change this volume",
            orIfPublished: finish.Kind == VolumeJobKind.Flatten
        );
        VolumeRefusedException.ThrowIf(
            editor.GetInvalidationReason(volume, 0, finish.OpenedVersion, command.Client.Host),
            ErrorCode.VolumeInvalidated
        );

        // A writer that took over in the meantime may have changed what the job has already processed.
        NamespaceState state = editor.GetLock(volume);
        NamespaceWriter? writer = state.FindWriter(editor.Entity, command.Client.Id);
        VolumeRefusedException.ThrowIf(
            writer?.Since.Value != finish.LockEpoch
                ? $"volume '{editor.GetPath(volume)}' has been taken over by another process"
                : null,
            ErrorCode.VolumeFenced
        );
        VolumeJob? job =
            volume.Record.Job is { MoveSource: null } recorded && recorded.Kind == finish.Kind ? recorded : null;
        VolumeRefusedException.ThrowIf(
            job is null && (finish.Kind != VolumeJobKind.Flatten || volume.Record.IsInconsistent)
                ? "the volume has no such job"
                : null
        );

        volume = editor.Update(volume, record =>
        {
            bool isFlatten = finish.Kind == VolumeJobKind.Flatten;
            ulong size = finish.Kind == VolumeJobKind.ImportDiff ? job!.Size : record.Size;
            SizeHistory.Set(
                record,
                editor.GetSnapshots(volume),
                size,
                isFlatten ? record.PreviousSize : 0,
                isFlatten ? 0 : record.Parent?.Size ?? 0
            );
            record.Job = job is null ? record.Job : null;
        });

        // After a flatten, a missing object no longer means that the data is in the parent.
        editor.FenceReaders(volume);
        editor.Reply.Id = volume.Record.Id;
        if (job is not null)
        {
            volume = CompleteSnapshots(editor, volume, job);
        }

        if (volume.Handles.Any(h => h.RunsJob && VolumeOpenHandler.IsSame(editor, command, h)))
        {
            editor.SetLock(state with { Writers = state.Writers.Remove(writer!) });
            editor.DropHandles(volume, h => VolumeOpenHandler.IsSame(editor, command, h));
        }

        return $"completed the operation on volume '{editor.GetPath(volume)}'";
    }

    private static void Start(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, VolumeJob job) =>
        VolumeOpenHandler.Register(
            editor,
            command,
            editor.Update(volume, r => r.Job = job),
            new VolumeHandle { Writable = true, RunsJob = true }
        );

    private static CatalogVolume BeginRestore(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeJob job
    )
    {
        VolumeRecord record = volume.Record;
        job.UndoSnapshot = record.IsInconsistent ? record.Job.UndoSnapshot : 0;
        job.Snapshot = editor.FindSnapshot(
            volume,
            command.Snapshot.Length > 0 ? command.Snapshot : $"{job.UndoSnapshot}"
        );
        volume = TakeOver(editor, command, volume, "restore");
        if (!record.IsInconsistent)
        {
            (volume, job.UndoSnapshot) = AddUndoSnapshot(editor, volume, VolumeDirectory.BeforeRestorePrefix);
        }

        SizeHistoryEntry sizes = SizeHistory.GetAtSnapshot(record, job.Snapshot);
        return editor.Update(volume, r =>
            SizeHistory.Set(r, editor.GetSnapshots(volume), sizes.Size, sizes.PreviousSize, sizes.ParentSize)
        );
    }

    /// <summary>
    /// The client compares the undo snapshot with the diff's base. Both are immutable, so the result remains valid.
    /// </summary>
    private static CatalogVolume BeginDiffImport(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeJob job
    )
    {
        (job.Size, job.NewSnapshot) = (command.BeginJob.Size, command.BeginJob.NewSnapshot);
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(job.Size));
        job.Size = VolumeNames.AlignSize(job.Size);
        job.Snapshot = command.Snapshot.Length > 0 ? editor.FindSnapshot(volume, command.Snapshot) : 0;
        editor.RequireSnapshotName(volume, job.NewSnapshot);
        RequireSettled(editor, volume);
        editor.RequireReadable(volume, 0);
        editor.RequireReadable(volume, job.Snapshot);
        (volume, job.UndoSnapshot) = AddUndoSnapshot(
            editor,
            TakeOver(editor, command, volume, "import a diff into"),
            BeforeImportPrefix
        );
        return editor.Update(volume, r =>
            SizeHistory.Set(r, editor.GetSnapshots(volume), Math.Max(r.Size, job.Size), 0, r.Parent?.Size ?? 0)
        );
    }

    private static CatalogVolume BeginShrink(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(command.BeginJob.Size));
        editor.RequireConsistent(volume);
        volume = TakeOver(editor, command, volume, "shrink");
        return editor.Update(volume, r =>
            SizeHistory.Set(
                r,
                editor.GetSnapshots(volume),
                Math.Min(r.Size, VolumeNames.AlignSize(command.BeginJob.Size)),
                Math.Max(r.Size, r.PreviousSize),
                r.Parent?.Size ?? 0
            )
        );
    }

    private static CatalogVolume BeginFlatten(CatalogEditor editor, CatalogVolume volume)
    {
        RequireSettled(editor, volume);
        editor.RequireReadable(volume, 0);
        NamespaceState state = editor.GetLock(volume);
        VolumeHandle[] writers =
        [
            .. editor
                .GetUsers(volume)
                .Where(h => h.RunsJob || (h.Writable && state.FindWriter(h.Entity, h.Client.Id) is not null)),
        ];
        VolumeRefusedException.ThrowIf(
            writers.Length == 0
                ? null
                : $"cannot flatten volume '{editor.GetPath(volume)}': it is open for writing on "
                    + $"{CatalogView.FormatUsers(writers)}; that client will flatten it in the background",
            writers.All(static h => h.RunsJob) ? ErrorCode.VolumeBusy : ErrorCode.VolumeInUse
        );
        return volume;
    }

    /// <summary>Requires that no job is unfinished, except for a flatten, which can simply be dropped.</summary>
    public static void RequireSettled(CatalogEditor editor, CatalogVolume volume)
    {
        editor.RequireConsistent(volume);
        VolumeRefusedException.ThrowIf(
            volume.Record.PreviousSize > 0 ? editor.DescribeJob(volume) : null,
            ErrorCode.VolumeIncomplete
        );
    }

    public static CatalogVolume TakeOver(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, string verb)
    {
        string action = $"{verb} volume '{editor.GetPath(volume)}'";
        editor.RequireUnpublished(volume, command.Force, action);
        editor.RequireClosed(volume, static h => h.Snapshot == 0, command.Force, action);
        return editor.Invalidate(volume);
    }

    private static (CatalogVolume Volume, ulong Snapshot) AddUndoSnapshot(
        CatalogEditor editor,
        CatalogVolume volume,
        string prefix
    )
    {
        editor.RequireSnapshotCapacity([volume.Pool]);
        ulong id = editor.AddSnapshot([volume]);
        string name = prefix + CatalogView.FormatTime(editor.Draft.StampUnixMs, "yyyy-MM-dd'T'HH.mm.ss.fff'Z'");
        name = volume.Snapshots.Values.Any(s => s.Name == name) ? $"{name}-{id}" : name;
        return (editor.Put(volume.WithSnapshot(id, s => s.Name = name)), id);
    }

    /// <summary>Creates a diff's end snapshot, and removes the undo snapshot of a completed or undone import.</summary>
    private static CatalogVolume CompleteSnapshots(CatalogEditor editor, CatalogVolume volume, VolumeJob job)
    {
        editor.Reply.Snapshot = job.UndoSnapshot;
        if (job.NewSnapshot.Length > 0)
        {
            editor.Reply.Snapshot = editor.AddSnapshot([volume]);
            volume = editor.Put(volume.WithSnapshot(editor.Reply.Snapshot, s => s.Name = job.NewSnapshot));
        }

        bool isObsolete =
            (job.Kind == VolumeJobKind.ImportDiff || job.Snapshot == job.UndoSnapshot)
            && volume.GetSnapshot(job.UndoSnapshot).Name.StartsWith(BeforeImportPrefix, StringComparison.Ordinal);
        return isObsolete && !editor.IsSnapshotNeeded(volume, job.UndoSnapshot)
            ? editor.RemoveSnapshots(volume, [job.UndoSnapshot])
            : volume;
    }

    /// <summary>In a full pool, the job would block while the volume is unavailable.</summary>
    private static void RequireQuota(CatalogEditor editor, CatalogVolume volume) =>
        VolumeRefusedException.ThrowIf(
            editor.Map.Pools[volume.Pool].Flags.HasFlag(PoolFlags.Full)
                ? $"pool '{editor.GetPoolName(volume.Pool)}' has reached its quota; raise the quota or free some space first"
                : null,
            ErrorCode.QuotaExceeded
        );
}

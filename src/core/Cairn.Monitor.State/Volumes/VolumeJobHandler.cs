using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;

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
        RequireCanBegin(editor, volume, command.BeginJob);

        VolumeJob job = new() { Kind = command.BeginJob.Kind, StartedUnixMs = editor.Draft.StampUnixMs };
        volume = job.Kind switch
        {
            VolumeJobKind.Restore => BeginRestore(editor, command, volume, job),
            VolumeJobKind.ImportDiff => BeginDiffImport(editor, command, volume, job),
            VolumeJobKind.Shrink => BeginShrink(editor, command, volume),
            VolumeJobKind.Flatten => BeginFlatten(editor, volume),
            _ => throw new VolumeRefusedException(ErrorCode.InvalidArgument, $"invalid job kind {job.Kind}"),
        };
        Start(editor, command, volume, job);

        CatalogVolume started = editor.Catalog.Find(volume.Key)!;
        return $"started: {editor.DescribeJob(started)}";
    }

    /// <summary>
    /// Records a flatten job for the owner of the volume's lock, which learns of it with its next heartbeat.
    /// </summary>
    /// <returns>The result message.</returns>
    public static string RequestFlatten(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "change this volume");
        RequireCanBegin(editor, volume, new VolumeBeginJob { Kind = VolumeJobKind.Flatten });
        RequireSettled(editor, volume);
        editor.RequireReadable(volume, snapshot: 0);
        editor.Reply.Id = volume.Record.Id;

        // The writer of a flat volume has nothing to copy, and would never complete the job.
        if (!volume.Record.ReadsFromParent)
        {
            editor.Update(volume, static record => record.Job = null);
            return $"volume '{editor.GetPath(volume)}' is already flat";
        }

        VolumeJob job = new() { Kind = VolumeJobKind.Flatten, StartedUnixMs = editor.Draft.StampUnixMs };
        editor.Update(volume, record => record.Job = job);
        return $"volume '{editor.GetPath(volume)}' will be flattened by its writer";
    }

    /// <summary>Begins the import into a volume that the same command has just created.</summary>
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
        if (job.NewSnapshot.Length > 0)
        {
            editor.RequireSnapshotCapacity([volume.Pool]);
        }

        RequireQuota(editor, volume);
        Start(editor, command, volume, job);
    }

    /// <summary>
    /// Completes a job: sets the volume's final sizes, removes the job from its record, and closes the handle that ran
    /// it. A writer that has flattened a clone in the background sends this command too, even without a recorded job.
    /// </summary>
    /// <returns>The result message.</returns>
    public static string Finish(CatalogEditor editor, VolumeCommand command)
    {
        VolumeFinishJob finish = command.FinishJob;
        CatalogVolume volume = editor.Find(
            command.Volumes[0],
            VolumeAccess.Use,
            "change this volume",
            orIfPublished: finish.Kind == VolumeJobKind.Flatten
        );
        editor.RequireValidHandle(volume, snapshot: 0, finish.OpenedVersion, command.Client.Host);

        NamespaceState lockState = editor.GetLock(volume);
        NamespaceWriter writer = RequireUninterruptedWriter(editor, command, volume);

        // The job is null after a flatten that nobody has requested. Any other recorded job then stays unfinished.
        VolumeJob? job = FindJobToFinish(volume.Record, finish.Kind);
        volume = StoreFinalRecord(editor, volume, finish.Kind, job);

        // Readers must fetch the new record: after a flatten, a missing object no longer means that the data is in the
        // parent.
        editor.FenceReaders(volume);
        editor.Reply.Id = volume.Record.Id;
        if (job is not null)
        {
            volume = CompleteSnapshots(editor, volume, job);
        }

        NamespaceState lockWithoutCaller = lockState with { Writers = lockState.Writers.Remove(writer) };
        CloseJobHandle(editor, command, volume, lockWithoutCaller);

        return $"completed the operation on volume '{editor.GetPath(volume)}'";
    }

    /// <summary>Requires that no job is unfinished, except for a flatten, which can simply be dropped.</summary>
    public static void RequireSettled(CatalogEditor editor, CatalogVolume volume)
    {
        editor.RequireConsistent(volume);
        editor.RequireNoUnfinishedShrink(volume);
    }

    /// <summary>
    /// Invalidates all handles on the volume's current content. Unless the command is forced, the volume must be
    /// unpublished and closed.
    /// </summary>
    /// <param name="verb">What the command does to the volume, such as "restore", for a refusal.</param>
    public static CatalogVolume TakeOver(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, string verb)
    {
        string action = $"{verb} volume '{editor.GetPath(volume)}'";
        editor.RequireUnpublished(volume, command.Force, action);
        editor.RequireClosed(volume, static h => h.Snapshot == 0, command.Force, action);
        return editor.Invalidate(volume);
    }

    /// <summary>Stores the volume with its final sizes and without the finished job, and returns it.</summary>
    /// <param name="job">The recorded job that has finished, or null to leave the record's job as it is.</param>
    private static CatalogVolume StoreFinalRecord(
        CatalogEditor editor,
        CatalogVolume volume,
        VolumeJobKind kind,
        VolumeJob? job
    )
    {
        SnapshotSet snapshots = editor.GetSnapshots(volume);
        return editor.Update(volume, record =>
        {
            SetFinalSizes(record, snapshots, kind);
            if (job is not null)
            {
                record.Job = null;
            }
        });
    }

    /// <summary>
    /// Closes the caller's handle and releases its lock, if the handle was opened for the job. A writer that has
    /// flattened in the background keeps both.
    /// </summary>
    private static void CloseJobHandle(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        NamespaceState lockWithoutCaller
    )
    {
        bool hasJobHandle = volume.Handles.Any(h => h.RunsJob && VolumeOpenHandler.IsSame(editor, command, h));
        if (hasJobHandle)
        {
            editor.SetLock(lockWithoutCaller);
            editor.DropHandles(volume, h => VolumeOpenHandler.IsSame(editor, command, h));
        }
    }

    /// <summary>Checks the preconditions that the kinds of job have in common.</summary>
    private static void RequireCanBegin(CatalogEditor editor, CatalogVolume volume, VolumeBeginJob begin)
    {
        if (volume.Record.Damage.Length > 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeDamaged,
                $"volume '{editor.GetPath(volume)}' is damaged: {volume.Record.Damage}"
            );
        }

        editor.RequireObjectAccess(volume, Access.Read | Access.Write);
        VolumeUpdateHandler.RequireSizeHistoryCapacity(editor, volume);

        // A secondary copy accepts a diff or a shrink only from the synchronization of its mirror.
        bool isFromMirror = begin.MirrorId.Length > 0;
        if (isFromMirror)
        {
            RequireStandby(editor, volume, begin.MirrorId);
        }
        else if (begin.Kind is VolumeJobKind.ImportDiff or VolumeJobKind.Shrink)
        {
            editor.RequirePrimary(volume);
        }

        // Undoing an interrupted job is allowed in a full pool, because it may need no space.
        bool writesData = begin.Kind is VolumeJobKind.Restore or VolumeJobKind.ImportDiff;
        if (writesData && !volume.Record.IsInconsistent)
        {
            RequireQuota(editor, volume);
        }
    }

    private static void RequireStandby(CatalogView view, CatalogVolume volume, string mirrorId)
    {
        VolumeMirrorState? mirror = volume.Record.Mirror;
        if (mirror is null || mirror.Role != VolumeMirrorRole.Standby || mirror.Id != mirrorId)
        {
            throw new VolumeRefusedException(
                ErrorCode.ConcurrentChange,
                $"volume '{view.GetPath(volume)}' is no longer a standby"
            );
        }
    }

    /// <summary>
    /// Returns the caller's entry in the lock, which it must have held throughout its job. A writer that took over in
    /// the meantime may have changed what the job has already processed.
    /// </summary>
    private static NamespaceWriter RequireUninterruptedWriter(
        CatalogView view,
        VolumeCommand command,
        CatalogVolume volume
    )
    {
        NamespaceWriter? writer = view.GetLock(volume).FindWriter(view.Entity, command.Client.Id);
        if (writer is null || writer.Since.Value != command.FinishJob.LockEpoch)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeFenced,
                $"volume '{view.GetPath(volume)}' has been taken over by another process"
            );
        }

        return writer;
    }

    /// <summary>In a full pool, the job would block while the volume is unavailable.</summary>
    private static void RequireQuota(CatalogEditor editor, CatalogVolume volume)
    {
        if (editor.Map.Pools[volume.Pool].Flags.HasFlag(PoolFlags.Full))
        {
            throw new VolumeRefusedException(
                ErrorCode.QuotaExceeded,
                $"pool '{editor.GetPoolName(volume.Pool)}' has reached its quota; "
                    + "raise the quota or free some space first"
            );
        }
    }

    /// <summary>Records the job, and opens the handle that runs it.</summary>
    private static void Start(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, VolumeJob job)
    {
        volume = editor.Update(volume, record => record.Job = job);
        VolumeOpenHandler.Register(editor, command, volume, new VolumeHandle { Writable = true, RunsJob = true });
    }

    /// <summary>
    /// Prepares the restore of a snapshot: invalidates the volume's handles, and gives it the sizes that it had at that
    /// snapshot. The job gets the snapshot to restore, and an undo snapshot, which has the last consistent content.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume BeginRestore(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeJob job
    )
    {
        // After an interrupted job, the last consistent content is in that job's undo snapshot.
        VolumeRecord before = volume.Record;
        bool hasInterruptedJob = before.IsInconsistent;
        job.UndoSnapshot = hasInterruptedJob ? before.Job.UndoSnapshot : 0;

        // A restore that names no snapshot undoes the interrupted job.
        string snapshotNameOrId = command.Snapshot.Length > 0 ? command.Snapshot : $"{job.UndoSnapshot}";
        job.Snapshot = editor.FindSnapshot(volume, snapshotNameOrId);

        volume = TakeOver(editor, command, volume, "restore");
        if (!hasInterruptedJob)
        {
            volume = AddUndoSnapshot(editor, volume, job, VolumeDirectory.BeforeRestorePrefix);
        }

        SizeHistoryEntry sizes = SizeHistory.GetAtSnapshot(before, job.Snapshot);
        SnapshotSet snapshots = editor.GetSnapshots(volume);
        return editor.Update(volume, r =>
            SizeHistory.Set(r, snapshots, sizes.Size, sizes.PreviousSize, sizes.ParentSize)
        );
    }

    /// <summary>
    /// Prepares the import of a diff: fills in the job, invalidates the volume's handles, and takes the undo snapshot.
    /// The client compares that snapshot with the diff's base. Both are immutable, so the result remains valid.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume BeginDiffImport(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeJob job
    )
    {
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(command.BeginJob.Size));
        job.Size = VolumeNames.AlignSize(command.BeginJob.Size);
        job.NewSnapshot = command.BeginJob.NewSnapshot;
        job.Snapshot = command.Snapshot.Length > 0 ? editor.FindSnapshot(volume, command.Snapshot) : 0;

        editor.RequireSnapshotName(volume, job.NewSnapshot);
        RequireSettled(editor, volume);
        editor.RequireReadable(volume, snapshot: 0);
        editor.RequireReadable(volume, job.Snapshot);

        volume = TakeOver(editor, command, volume, "import a diff into");
        volume = AddUndoSnapshot(editor, volume, job, BeforeImportPrefix);

        // If the diff makes the volume smaller, the new size is set only when the job completes.
        return editor.Resize(volume, Math.Max(volume.Record.Size, job.Size), previousSize: 0);
    }

    private static CatalogVolume BeginShrink(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(command.BeginJob.Size));
        editor.RequireConsistent(volume);
        volume = TakeOver(editor, command, volume, "shrink");

        ulong size = Math.Min(volume.Record.Size, VolumeNames.AlignSize(command.BeginJob.Size));
        ulong previousSize = Math.Max(volume.Record.Size, volume.Record.PreviousSize);
        return editor.Resize(volume, size, previousSize);
    }

    /// <summary>
    /// Requires that the volume can be flattened, and returns it unchanged. A flatten does not change the content, so
    /// readers may keep the volume open.
    /// </summary>
    private static CatalogVolume BeginFlatten(CatalogEditor editor, CatalogVolume volume)
    {
        RequireSettled(editor, volume);
        editor.RequireReadable(volume, snapshot: 0);

        RequireNoWritersForFlatten(editor, volume);
        return volume;
    }

    /// <summary>Refuses a flatten job while another job or the owner of the write lock has the volume open.</summary>
    private static void RequireNoWritersForFlatten(CatalogEditor editor, CatalogVolume volume)
    {
        NamespaceState state = editor.GetLock(volume);
        VolumeHandle[] writers =
        [
            .. editor.GetUsers(volume).Where(h => h.RunsJob || VolumeLockHandler.IsOwner(state, h)),
        ];

        // The client retries briefly on VolumeBusy, because the handle of a killed job expires within seconds.
        if (writers.Length > 0)
        {
            throw new VolumeRefusedException(
                writers.All(static h => h.RunsJob) ? ErrorCode.VolumeBusy : ErrorCode.VolumeInUse,
                $"cannot flatten volume '{editor.GetPath(volume)}': it is open for writing on "
                    + $"{CatalogView.FormatUsers(writers)}; that client will flatten it in the background"
            );
        }
    }

    /// <summary>Creates a named snapshot of the current content, and sets it as the job's undo snapshot.</summary>
    private static CatalogVolume AddUndoSnapshot(
        CatalogEditor editor,
        CatalogVolume volume,
        VolumeJob job,
        string prefix
    )
    {
        editor.RequireSnapshotCapacity([volume.Pool]);
        job.UndoSnapshot = editor.AddSnapshot([volume]);

        string name = prefix + CatalogView.FormatTime(editor.Draft.StampUnixMs, "yyyy-MM-dd'T'HH.mm.ss.fff'Z'");
        if (volume.Snapshots.Values.Any(s => s.Name == name))
        {
            name = $"{name}-{job.UndoSnapshot}";
        }

        return editor.Put(volume.WithSnapshot(job.UndoSnapshot, s => s.Name = name));
    }

    /// <summary>Returns the recorded job of this kind. The import of a move cannot be completed as a job.</summary>
    /// <returns>Null if a writer has flattened the volume because of its depth, which records no job.</returns>
    private static VolumeJob? FindJobToFinish(VolumeRecord record, VolumeJobKind kind)
    {
        VolumeJob? job = record.Job;
        if (job is not null && job.Kind == kind && job.MoveSource is null)
        {
            return job;
        }

        if (kind == VolumeJobKind.Flatten && !record.IsInconsistent)
        {
            return null;
        }

        throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the volume has no such job");
    }

    /// <summary>Sets the sizes that the volume has after its job. The job must still be in the record.</summary>
    private static void SetFinalSizes(VolumeRecord record, SnapshotSet snapshots, VolumeJobKind kind)
    {
        if (kind == VolumeJobKind.Flatten)
        {
            SizeHistory.Set(record, snapshots, record.Size, record.PreviousSize, overlap: 0);
            return;
        }

        ulong size = kind == VolumeJobKind.ImportDiff ? record.Job.Size : record.Size;
        SizeHistory.Set(record, snapshots, size, previousSize: 0, overlap: record.Parent?.Size ?? 0);
    }

    /// <summary>
    /// Creates a diff's end snapshot, and removes the undo snapshot of a completed or undone import. The reply names
    /// the end snapshot if there is one, and otherwise the undo snapshot.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume CompleteSnapshots(CatalogEditor editor, CatalogVolume volume, VolumeJob job)
    {
        editor.Reply.Snapshot = job.UndoSnapshot;
        if (job.NewSnapshot.Length > 0)
        {
            ulong endSnapshot = editor.AddSnapshot([volume]);
            volume = editor.Put(volume.WithSnapshot(endSnapshot, s => s.Name = job.NewSnapshot));
            editor.Reply.Snapshot = endSnapshot;
        }

        return RemoveUndoSnapshotIfObsolete(editor, volume, job);
    }

    /// <summary>
    /// Removes the snapshot of the content before a diff import, once that import is complete or a restore has returned
    /// to that content. The undo snapshot of a restore is kept for the user.
    /// </summary>
    private static CatalogVolume RemoveUndoSnapshotIfObsolete(CatalogEditor editor, CatalogVolume volume, VolumeJob job)
    {
        string undoName = volume.GetSnapshot(job.UndoSnapshot).Name;
        bool isFromImport = undoName.StartsWith(BeforeImportPrefix, StringComparison.Ordinal);
        bool isCompletedOrUndone = job.Kind == VolumeJobKind.ImportDiff || job.Snapshot == job.UndoSnapshot;
        if (isFromImport && isCompletedOrUndone && !editor.IsSnapshotNeeded(volume, job.UndoSnapshot))
        {
            volume = editor.RemoveSnapshots(volume, [job.UndoSnapshot]);
        }

        return volume;
    }
}

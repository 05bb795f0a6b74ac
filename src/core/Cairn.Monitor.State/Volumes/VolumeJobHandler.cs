using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Operations;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Begins and completes the jobs that a client performs on a volume's objects. When a job begins, a single step
/// checks every limit, records the job and invalidates all other handles. Completion can fail only if the job has been
/// superseded, or if data has been lost meanwhile. A client can therefore be killed at any point, and the job can be
/// run again from the start. <see cref="JobOperations"/> records who runs it.
/// </summary>
internal static class VolumeJobHandler
{
    private const string BeforeImportPrefix = "before-import-";

    /// <summary>The snapshot ID that stands for the volume itself.</summary>
    private const ulong CurrentContent = 0;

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
        editor.RequireReadable(volume, CurrentContent);
        editor.Reply.Id = volume.Record.Id;

        // The writer of a flat volume has nothing to copy, and would never complete the job.
        if (!volume.Record.ReadsFromParent)
        {
            string message = $"volume '{editor.GetPath(volume)}' is already flat";
            editor.Update(volume, static record => record.Job = null);
            JobOperations.Complete(editor, volume.Key, message);
            return message;
        }

        volume = RecordFlatten(editor, volume);
        editor.Reply.Attempt = JobOperations.QueueFlatten(editor, volume).CurrentAttempt;
        return $"volume '{editor.GetPath(volume)}' will be flattened by its writer";
    }

    /// <summary>Lets the owner of a clone's lock run the flatten that a user or the clone's depth calls for.</summary>
    /// <returns>An empty result message.</returns>
    public static string RunFlatten(CatalogEditor editor, VolumeCommand command)
    {
        VolumeTarget target = command.Volumes[0];
        CatalogVolume volume = editor.Find(target, VolumeAccess.Use, "change this volume", orIfPublished: true);
        RequireSettled(editor, volume);

        bool ownsLock = volume.Attended.Any(a =>
            a.IsWriter && !a.IsSuspended && AttachHandler.IsSame(editor, command, a)
        );
        if (!ownsLock || !FlattenPolicy.IsDueInBackground(volume.Record, editor.GetAncestors(volume).Needed))
        {
            throw new VolumeRefusedException(ErrorCode.ConcurrentChange, "no flatten is due for this handle");
        }

        volume = RecordFlatten(editor, volume);
        editor.Reply.Attempt = JobOperations.AssignFlatten(editor, command, volume).CurrentAttempt;
        return "";
    }

    /// <summary>Opens a volume for the next attempt at its job. Unlike a new job, it never evicts a user.</summary>
    /// <returns>An empty result message.</returns>
    public static string Continue(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "change this volume");
        if (command.Attempt is null || editor.Operations.FindByJob(volume.Key)?.Id != command.Attempt.Id)
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the volume has no such job");
        }

        editor.RequireObjectAccess(volume, Access.Read | Access.Write);
        editor.RequireKnownUsers(volume.Pool);
        RequireNoLossDuringJob(editor, volume);
        if (volume.Record.Job.Kind == VolumeJobKind.Flatten)
        {
            editor.RequireReadable(volume, CurrentContent);
        }

        AttachHandler.Register(editor, command, volume, new Attachment { Writable = true, RunsJob = true });
        return "";
    }

    /// <summary>Undoes a volume's job as far as the monitors can by themselves.</summary>
    /// <returns>False if the job has become the restore of the previous content, which a runner must perform.</returns>
    public static bool Undo(CatalogEditor editor, CatalogVolume volume)
    {
        VolumeJob job = volume.Record.Job;
        if (job.Kind == VolumeJobKind.Import)
        {
            VolumeTrashHandler.MoveToTrash(editor, volume, retentionMs: 0);
            return true;
        }

        if (!volume.Record.IsInconsistent)
        {
            editor.Update(volume, static record => record.Job = null);
            return true;
        }

        ulong previous = editor.FindSnapshot(volume, $"{job.UndoSnapshot}");
        VolumeJob undo = new()
        {
            Kind = VolumeJobKind.Restore,
            StartedUnixMs = editor.Draft.StampUnixMs,
            Snapshot = previous,
            UndoSnapshot = previous,
            StartedEpoch = GetStartEpoch(editor),
        };
        volume = editor.RevokeAll(volume);
        volume = SetSizes(editor, volume, SizeHistory.GetAtSnapshot(volume.Record, previous));
        editor.Update(volume, record => record.Job = undo);
        return false;
    }

    /// <summary>Begins the import into a volume that the same command has just created.</summary>
    public static void BeginImport(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        VolumeJob job = new()
        {
            Kind = VolumeJobKind.Import,
            StartedUnixMs = editor.Draft.StampUnixMs,
            NewSnapshot = command.Create.Import.NewSnapshot,
            Origin = command.Create.Import.Origin,
        };

        if (job.Origin is not null)
        {
            VolumeOriginPolicy.RequireAllowed(editor, job.Origin);
        }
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
    /// Completes a job, such as a restore or an import, whose data the calling client has finished writing. The caller
    /// must have held the volume's write lock throughout.
    /// </summary>
    /// <returns>The result message.</returns>
    public static string Finish(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = FindVolumeToFinish(editor, command);
        RequireNoLossDuringJob(editor, volume);
        NamespaceWriter caller = RequireUninterruptedWriter(editor, command, volume);

        VolumeJobKind kind = command.FinishJob.Kind;
        VolumeJob? job = HasJobToFinish(volume.Record, kind) ? volume.Record.Job : null;
        volume = job is not null ? FinishRecordedJob(editor, volume) : FinishUnrecordedFlatten(editor, volume, kind);

        // Readers must fetch the new record: after a flatten, a missing object no longer means that the data is in the
        // parent.
        editor.FenceReaders(volume);
        CloseJobHandle(editor, command, volume, caller);
        if (job is not null)
        {
            JobOperations.Complete(editor, volume.Key, DescribeResult(editor, volume, job));
        }

        editor.Reply.Id = volume.Record.Id;
        return $"completed the operation on volume '{editor.GetPath(volume)}'";
    }

    /// <summary>
    /// Refuses to continue or complete a restore or an import, which includes copies and moves, if its volume or its
    /// source may have lost data since it began. An acknowledgment does not bring back what had been written.
    /// </summary>
    public static void RequireNoLossDuringJob(CatalogEditor editor, CatalogVolume volume)
    {
        OperationRecord? operation = editor.Operations.FindByJob(volume.Key);
        long? pool = FindLossDuringJob(editor, volume, operation);
        if (pool is not null)
        {
            throw CreateLossRefusal(editor, volume, pool.Value, operation);
        }
    }

    /// <summary>Returns the pool of a job's volume or source if that may have lost data since the job began.</summary>
    public static long? FindLossDuringJob(CatalogView view, CatalogVolume volume, OperationRecord? operation)
    {
        // A loss only ends the present attempt at a shrink or a flatten, whose next attempt repeats all of the work.
        if (!volume.Record.IsInconsistent)
        {
            return null;
        }

        Epoch started = new(volume.Record.Job.StartedEpoch);
        if (volume.Record.LastLossEpoch > started)
        {
            return volume.Pool;
        }

        OperationVolume? from = operation?.Request.Source;
        CatalogVolume? source = from is null ? null : view.Catalog.Find(OperationTable.GetKey(from));
        return source?.Record.LastLossEpoch > started ? source.Pool : null;
    }

    /// <summary>Requires that no job is unfinished, except for a flatten, which can simply be dropped.</summary>
    public static void RequireSettled(CatalogEditor editor, CatalogVolume volume)
    {
        editor.RequireConsistent(volume);

        // A shrink can also be unfinished without a job, if it was canceled or a loss has undone it. That prevents only
        // growth, except in a log of release 0.1.
        bool hasShrinkJob = volume.Record.Job?.Kind == VolumeJobKind.Shrink;
        if (hasShrinkJob || editor.Draft.IsFromRelease01)
        {
            editor.RequireNoUnfinishedShrink(volume);
        }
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
        editor.RequireClosed(volume, static h => h.Snapshot == CurrentContent, command.Force, action);
        return editor.RevokeAll(volume);
    }

    private static VolumeRefusedException CreateLossRefusal(
        CatalogView view,
        CatalogVolume volume,
        long pool,
        OperationRecord? operation
    )
    {
        string cause = $"its volume in pool '{view.GetPoolName(pool)}' may have lost data since it began";
        if (volume.Record.Job.Kind == VolumeJobKind.Restore)
        {
            return new VolumeRefusedException(
                ErrorCode.DataCorrupt,
                $"the restore cannot be completed: {cause}; start it again with "
                    + $"'cairn volume restore {view.GetPath(volume, volume.Record.Job.Snapshot)}'"
            );
        }

        string advice = operation is null
            ? "start it again"
            : $"run 'cairn operation cancel {operation.Id}' unless it has ended, and start it again";
        return new VolumeRefusedException(
            ErrorCode.DataCorrupt,
            $"the copy cannot be completed: {cause}. The copy has not changed its source; {advice}"
        );
    }

    private static CatalogVolume RecordFlatten(CatalogEditor editor, CatalogVolume volume)
    {
        if (volume.Record.Job?.Kind == VolumeJobKind.Flatten)
        {
            return volume;
        }

        VolumeJob job = new() { Kind = VolumeJobKind.Flatten, StartedUnixMs = editor.Draft.StampUnixMs };
        return editor.Update(volume, record => record.Job = job);
    }

    private static string DescribeResult(CatalogView view, CatalogVolume volume, VolumeJob job)
    {
        string path = view.GetPath(volume);
        return job.Kind switch
        {
            VolumeJobKind.Import => $"created volume {path}",
            VolumeJobKind.ImportDiff => $"applied the changes to volume {path}",
            VolumeJobKind.Shrink => $"shrank volume {path}",
            VolumeJobKind.Flatten => $"flattened volume {path}",
            _ when job.Snapshot == job.UndoSnapshot => $"restored the previous contents of volume {path}",
            _ => $"restored {view.GetPath(volume, job.Snapshot)}; "
                + $"the previous contents are in snapshot {volume.GetSnapshot(job.UndoSnapshot).Label}",
        };
    }

    /// <summary>Finds the volume whose job is to be completed.</summary>
    private static CatalogVolume FindVolumeToFinish(CatalogEditor editor, VolumeCommand command)
    {
        // A host that can use the volume only through a publication may still flatten it in the background.
        VolumeFinishJob finish = command.FinishJob;
        CatalogVolume volume = editor.Find(
            command.Volumes[0],
            VolumeAccess.Use,
            "change this volume",
            orIfPublished: finish.Kind == VolumeJobKind.Flatten
        );
        if (editor.Draft.IsFromRelease01)
        {
            editor.RequireValidHandle(volume, CurrentContent, finish.OpenedVersion, command.Client.Host);
        }

        return volume;
    }

    /// <summary>Whether the record has a job of this kind. The import of a move cannot be completed as a job.</summary>
    private static bool HasJobToFinish(VolumeRecord record, VolumeJobKind kind) =>
        record.Job is not null && record.Job.Kind == kind && record.Job.MoveSource is null;

    /// <summary>Stores the volume with its final sizes and snapshots and without its job, and returns it.</summary>
    private static CatalogVolume FinishRecordedJob(CatalogEditor editor, CatalogVolume volume)
    {
        VolumeJob job = volume.Record.Job;
        if (job.Origin is not null)
        {
            volume = VolumeOriginPolicy.Apply(editor, volume, job.Origin);
        }

        SnapshotSet snapshots = editor.GetSnapshots(volume);
        volume = editor.Update(volume, record =>
        {
            SetFinalSizes(record, snapshots, job.Kind);
            record.Job = null;
        });
        return CompleteSnapshots(editor, volume, job);
    }

    /// <summary>
    /// Stores a clone that its writer has flattened, and returns it. The job has just been canceled, or release 0.1
    /// has recorded none. No other kind of job can be completed without being recorded.
    /// </summary>
    private static CatalogVolume FinishUnrecordedFlatten(CatalogEditor editor, CatalogVolume volume, VolumeJobKind kind)
    {
        if (kind != VolumeJobKind.Flatten || volume.Record.IsInconsistent)
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the volume has no such job");
        }

        SnapshotSet snapshots = editor.GetSnapshots(volume);
        return editor.Update(volume, record => SetFinalSizes(record, snapshots, kind));
    }

    /// <summary>
    /// Closes the caller's handle and releases its lock, if the handle was opened for the job. A writer that has
    /// flattened in the background keeps both.
    /// </summary>
    private static void CloseJobHandle(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        NamespaceWriter caller
    )
    {
        bool hasJobHandle = volume.Attachments.Any(h => h.RunsJob && AttachHandler.IsSame(editor, command, h));
        if (!hasJobHandle)
        {
            return;
        }

        if (editor.Draft.IsFromRelease01)
        {
            LegacyCatalogEdits.ReleaseLock(editor, volume, caller);
        }

        editor.Detach(volume, h => AttachHandler.IsSame(editor, command, h));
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

        // A job may resize the volume, whose record must then keep the old size for the existing snapshots.
        VolumeUpdateHandler.RequireSizeHistoryCapacity(editor, volume);
        RequireMirrorAllows(editor, volume, begin);

        // A full pool allows a job after an interrupted import or restore, because undoing that may need no space.
        bool writesData = begin.Kind is VolumeJobKind.Restore or VolumeJobKind.ImportDiff;
        bool isPartlyWritten = volume.Record.IsInconsistent;
        if (writesData && !isPartlyWritten)
        {
            RequireQuota(editor, volume);
        }
    }

    /// <summary>
    /// Requires that the volume's role in a mirror allows the job. Synchronization may change only the standby, and
    /// users may import into or shrink only the primary. A restore is allowed on any copy, to roll back its changes,
    /// and so is the completion of an earlier shrink, which does not change the content.
    /// </summary>
    private static void RequireMirrorAllows(CatalogView view, CatalogVolume volume, VolumeBeginJob begin)
    {
        bool isSynchronization = begin.MirrorId.Length > 0;
        bool reducesSize = begin.Kind == VolumeJobKind.Shrink && begin.Size < volume.Record.Size;
        if (isSynchronization)
        {
            RequireStandby(view, volume, begin.MirrorId);
        }
        else if (begin.Kind == VolumeJobKind.ImportDiff || reducesSize)
        {
            view.RequirePrimary(volume);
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

    /// <summary>Returns an epoch that covers all losses so far, and no future one.</summary>
    private static uint GetStartEpoch(CatalogEditor editor)
    {
        // A loss that an earlier command of the same Raft entry has accepted already has the next epoch.
        uint epoch = Math.Max(editor.Map.Epoch.Value, editor.Map.Losses.LastEpoch.Value);

        // A log of release 0.1 must produce the state that it produced then.
        return editor.Draft.IsFromRelease01 ? 0 : epoch;
    }

    /// <summary>Records the job, and opens the handle that runs it.</summary>
    private static void Start(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, VolumeJob job)
    {
        job.StartedEpoch = GetStartEpoch(editor);
        volume = editor.Update(volume, record => record.Job = job);
        AttachHandler.Register(editor, command, volume, new Attachment { Writable = true, RunsJob = true });
        editor.BegunJob = volume.Key;
    }

    /// <summary>
    /// Prepares the restore of a snapshot, whose data the client then copies into the volume. This fills in
    /// <paramref name="newJob"/> with that snapshot and with an undo snapshot, to which the volume can return if the
    /// job is interrupted.
    /// </summary>
    /// <returns>The stored volume, which has the sizes that it had at the restored snapshot.</returns>
    private static CatalogVolume BeginRestore(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeJob newJob
    )
    {
        newJob.Snapshot = FindSnapshotToRestore(editor, command, volume);
        SizeHistoryEntry restoredSizes = SizeHistory.GetAtSnapshot(volume.Record, newJob.Snapshot);

        // The content is about to change, so all other clients lose their handles on it.
        volume = TakeOver(editor, command, volume, "restore");

        if (volume.Record.IsInconsistent)
        {
            // The content is a mixture left by an interrupted job, so that job's undo snapshot is reused.
            VolumeJob interruptedJob = volume.Record.Job;
            newJob.UndoSnapshot = interruptedJob.UndoSnapshot;
        }
        else
        {
            newJob.UndoSnapshot = TakeSnapshot(editor, volume);
            volume = NameUndoSnapshot(editor, volume, newJob.UndoSnapshot, VolumeDirectory.BeforeRestorePrefix);
        }

        return SetSizes(editor, volume, restoredSizes);
    }

    /// <summary>Returns the snapshot that the command names, or else the undo snapshot of an interrupted job.</summary>
    private static ulong FindSnapshotToRestore(CatalogView view, VolumeCommand command, CatalogVolume volume)
    {
        if (command.Snapshot.Length > 0)
        {
            return view.FindSnapshot(volume, command.Snapshot);
        }

        // No snapshot has the ID 0, so the command is refused if no job was interrupted.
        ulong undoSnapshot = volume.Record.IsInconsistent ? volume.Record.Job.UndoSnapshot : 0;
        return view.FindSnapshot(volume, $"{undoSnapshot}");
    }

    private static CatalogVolume SetSizes(CatalogEditor editor, CatalogVolume volume, SizeHistoryEntry sizes)
    {
        SnapshotSet snapshots = editor.GetSnapshots(volume);
        return editor.Update(volume, r =>
            SizeHistory.Set(r, snapshots, sizes.Size, sizes.PreviousSize, sizes.ParentSize)
        );
    }

    /// <summary>
    /// Prepares the import of a diff, which the client then writes into the volume. The present content is saved in an
    /// undo snapshot. The volume can return to that snapshot, and the client verifies it against the diff's base.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume BeginDiffImport(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeJob job
    )
    {
        CopyDiffParametersToJob(editor, command, volume, job);

        // A synchronization needs no intact base, because it erases a standby that has lost data, and sends everything.
        bool isSynchronization = command.BeginJob.MirrorId.Length > 0;
        if (!isSynchronization)
        {
            RequireIntactBase(editor, volume, job.Snapshot);
        }

        RequireCanImportDiff(editor, volume, job);

        // The content is about to change, so all other clients lose their handles on it.
        volume = TakeOver(editor, command, volume, "import a diff into");

        job.UndoSnapshot = TakeSnapshot(editor, volume);
        volume = NameUndoSnapshot(editor, volume, job.UndoSnapshot, BeforeImportPrefix);

        // The volume grows now, but shrinks only when the job completes. No data is left beyond its end yet.
        ulong sizeDuringImport = Math.Max(volume.Record.Size, job.Size);
        return editor.Resize(volume, sizeDuringImport, previousSize: 0);
    }

    /// <summary>Sets a job's final size, the name of the snapshot that it ends with, and its base snapshot.</summary>
    private static void CopyDiffParametersToJob(
        CatalogView view,
        VolumeCommand command,
        CatalogVolume volume,
        VolumeJob job
    )
    {
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(command.BeginJob.Size));
        job.Size = VolumeNames.AlignSize(command.BeginJob.Size);
        job.NewSnapshot = command.BeginJob.NewSnapshot;

        bool hasBaseSnapshot = command.Snapshot.Length > 0;
        job.Snapshot = hasBaseSnapshot ? view.FindSnapshot(volume, command.Snapshot) : 0;
    }

    private static void RequireCanImportDiff(CatalogEditor editor, CatalogVolume volume, VolumeJob job)
    {
        editor.RequireSnapshotName(volume, job.NewSnapshot);
        editor.RequireConsistent(volume);
        editor.RequireNoUnfinishedShrink(volume);
        editor.RequireReadable(volume, CurrentContent);
        editor.RequireReadable(volume, job.Snapshot);
    }

    /// <summary>A loss changes a volume and its base snapshot alike, so comparing the two would not reveal it.</summary>
    /// <param name="baseSnapshot">The snapshot on which a diff builds, or 0 for a full diff.</param>
    private static void RequireIntactBase(CatalogView view, CatalogVolume volume, ulong baseSnapshot)
    {
        if (baseSnapshot != 0 && volume.Record.MayHaveLostDataSince(baseSnapshot))
        {
            throw new VolumeRefusedException(
                ErrorCode.DataCorrupt,
                $"cannot import the diff: its base, {view.GetPath(volume, baseSnapshot)}, may have lost data, "
                    + "which the diff would not repair; import a full diff into a new volume instead"
            );
        }
    }

    private static CatalogVolume BeginShrink(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(command.BeginJob.Size));
        editor.RequireConsistent(volume);

        ulong size = Math.Min(volume.Record.Size, VolumeNames.AlignSize(command.BeginJob.Size));
        string verb = size < volume.Record.Size ? "shrink" : "complete an earlier shrink of";
        volume = TakeOver(editor, command, volume, verb);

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
        editor.RequireReadable(volume, CurrentContent);

        RequireNoWritersForFlatten(editor, volume);
        return volume;
    }

    /// <summary>Refuses a flatten job while another job or the owner of the write lock has the volume open.</summary>
    private static void RequireNoWritersForFlatten(CatalogEditor editor, CatalogVolume volume)
    {
        NamespaceState state = editor.GetLock(volume);
        Attachment[] writers =
        [
            .. editor.GetUsers(volume).Where(h => h.RunsJob || AttachmentProjection.IsOwner(state, h)),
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

    /// <summary>Creates an unnamed snapshot of the current content, and returns its ID.</summary>
    private static ulong TakeSnapshot(CatalogEditor editor, CatalogVolume volume)
    {
        editor.RequireSnapshotCapacity([volume.Pool]);
        return editor.AddSnapshot([volume]);
    }

    /// <summary>Names an undo snapshot after the present time, and returns the stored volume.</summary>
    private static CatalogVolume NameUndoSnapshot(CatalogEditor editor, CatalogVolume volume, ulong id, string prefix)
    {
        string name = prefix + CatalogView.FormatTime(editor.Draft.StampUnixMs, "yyyy-MM-dd'T'HH.mm.ss.fff'Z'");
        if (volume.Snapshots.Values.Any(s => s.Name == name))
        {
            name = $"{name}-{id}";
        }

        return editor.Put(volume.WithSnapshot(id, s => s.Name = name));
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
            ulong endSnapshot = editor.AddSnapshot([volume], job.Origin?.SnapshotCreatedUnixMs);
            volume = volume.WithSnapshot(endSnapshot, s => s.Name = job.NewSnapshot);
            volume = editor.Put(volume.WithSnapshot(endSnapshot, s => s.Original = job.Origin?.Snapshot ?? 0));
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

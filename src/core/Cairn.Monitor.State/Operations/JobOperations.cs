using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// Gives each job of a volume exactly one operation. Both begin in one command and end in one, so no runner ever
/// repeats a job that has been completed or replaced.
/// </summary>
internal static class JobOperations
{
    /// <summary>Records the operation for a job that a command has just begun, with the caller as its runner.</summary>
    public static void BeginIfJobWasBegun(CatalogEditor editor, VolumeCommand command)
    {
        if (editor.BegunJob is null || editor.Draft.IsFromRelease01)
        {
            return;
        }

        VolumeKey key = editor.BegunJob.Value;
        OperationAttempt attempt = Begin(editor, command, editor.Catalog.Find(key)!);
        editor.Reply.Attempt = attempt;
        editor.ChangeAttachments(
            editor.Catalog.Find(key)!,
            attachment => AttachHandler.IsSame(editor, command, attachment),
            attachment => new Attachment(attachment) { Operation = attempt.Id }
        );
    }

    /// <summary>Queues the flatten of a clone, unless a user has already asked for it and it is in progress.</summary>
    public static OperationRecord QueueFlatten(CatalogEditor editor, CatalogVolume volume)
    {
        OperationRecord? existing = editor.Operations.FindByJob(volume.Key);
        if (existing is { Kind: OperationKind.Flatten, IsHalted: false } && !existing.Request.Expendable)
        {
            return existing;
        }

        OperationRecord wanted = new() { Request = CreateRequest(editor, volume, details: null), HasJob = true };
        return editor.BeginOperation(wanted, existing);
    }

    /// <summary>Makes a clone's writer the runner of its flatten, which it starts if no user has.</summary>
    public static OperationRecord AssignFlatten(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        OperationRecord? operation = editor.Operations.FindByJob(volume.Key);
        if (operation is not { Kind: OperationKind.Flatten })
        {
            OperationRequest request = CreateRequest(editor, volume, details: null);
            request.Successor = OperationSuccessor.None;
            request.Expendable = true;
            operation = editor.BeginOperation(new OperationRecord { Request = request, HasJob = true }, operation);
        }

        if (operation.Phase == OperationPhase.Failed)
        {
            throw new VolumeRefusedException(ErrorCode.Refused, $"operation {operation.Id} must be resumed first");
        }

        return editor.Assign(operation, GetProcess(command));
    }

    /// <summary>Ends the operation of a job that has been completed. The log of release 0.1 has none.</summary>
    public static void Complete(CatalogEditor editor, VolumeKey volume, string outcome)
    {
        OperationRecord? operation = editor.Operations.FindByJob(volume);
        if (operation is null)
        {
            return;
        }

        if (operation.Undoing)
        {
            editor.EndAfterUndo(operation);
        }
        else
        {
            editor.EndOperation(operation, OperationPhase.Completed, outcome);
        }
    }

    /// <summary>Refuses the command of an attempt that has ended. Closing a handle is always allowed.</summary>
    public static void RequireCurrentAttempt(CatalogEditor editor, VolumeCommand command)
    {
        OperationAttempt? attempt = command.Attempt;
        if (attempt is null || command.Close is not null)
        {
            return;
        }

        if (!OperationAccess.IsRunner(editor.Operations.Find(attempt.Id), attempt, editor.Entity, command.Client.Id))
        {
            (_, string message) = OperationAccess.ExplainDismissal(editor, attempt.Id);
            throw new VolumeRefusedException(ErrorCode.VolumeInvalidated, message);
        }
    }

    /// <summary>
    /// Ends the operations whose volumes have been removed. It also adopts the jobs that have no operation, because
    /// they come from release 0.1 or from a monitor recovery.
    /// </summary>
    public static void Reconcile(Draft draft)
    {
        if (draft.IsFromRelease01)
        {
            return;
        }

        foreach (OperationRecord operation in draft.Operations.Active.Where(static o => o.HasJob))
        {
            if (!HasJob(draft.Volumes.Find(OperationTable.GetKey(operation.Request.Volume))))
            {
                CatalogEditor.RunAsMonitor(draft, editor => editor.Cancel(operation, "its volume has been removed"));
            }
        }

        foreach (OperationRecord operation in draft.Operations.Active.Where(o => IsIdleWithoutVolume(draft, o)))
        {
            CatalogEditor.RunAsMonitor(draft, editor => editor.Cancel(operation, "its volume has been removed"));
        }

        IEnumerable<PoolCatalog> loaded = draft.Volumes.Pools.Values.Where(static pool => pool.IsLoaded);
        foreach (
            CatalogVolume volume in loaded.SelectMany(static pool => pool.Unsettled.Select(id => pool.Volumes[id]))
        )
        {
            if (HasJob(volume) && draft.Operations.FindByJob(volume.Key) is null)
            {
                CatalogEditor.RunAsMonitor(draft, editor => Adopt(editor, volume));
            }
        }
    }

    /// <summary>Gives a job an operation that only a person resumes, because its record may be outdated.</summary>
    public static void Adopt(CatalogEditor editor, CatalogVolume volume)
    {
        OperationRecord wanted = new() { Request = CreateRequest(editor, volume, details: null), HasJob = true };

        // Without its checkpoint, it is unknown what a move has already written to its copy.
        if (wanted.Request.Kind == OperationKind.Move)
        {
            wanted.Request.Successor = OperationSuccessor.None;
        }

        OperationRecord operation = editor.BeginOperation(wanted, predecessor: null);
        editor.Put(new OperationRecord(operation) { Phase = OperationPhase.Interrupted });
    }

    /// <summary>Returns the volume for whose job an operation is responsible, or null.</summary>
    public static CatalogVolume? FindVolume(CatalogView view, OperationRecord operation)
    {
        if (!operation.HasJob)
        {
            return null;
        }

        CatalogVolume? volume = view.Catalog.Find(OperationTable.GetKey(operation.Request.Volume));
        return HasJob(volume) ? volume : null;
    }

    /// <summary>
    /// Returns stand-ins for the attachments that later attempts will have to a volume's snapshots. A snapshot that a
    /// checkpoint names is in use even if there is no runner, or if the runner does not have it open at the moment.
    /// </summary>
    public static IEnumerable<Attachment> GetAbsentReaders(OperationTable table, CatalogVolume volume)
    {
        foreach (OperationRecord operation in table.Active)
        {
            OperationVolume? source = operation.Request?.Source;
            if (source is null || OperationTable.GetKey(source) != volume.Key)
            {
                continue;
            }

            ulong[] pinned = [operation.Checkpoint?.BaseSnapshot ?? 0, operation.Checkpoint?.Snapshot ?? 0];
            foreach (ulong snapshot in pinned.Where(id => id != 0 && !volume.Attended.Any(a => a.Snapshot == id)))
            {
                yield return new Attachment
                {
                    Entity = operation.Owner,
                    Client = new VolumeClientInfo { Host = "the cluster", Process = operation.KindName },
                    Snapshot = snapshot,
                    SinceUnixMs = operation.StartedUnixMs,
                    Operation = operation.Id,
                };
            }
        }
    }

    /// <summary>Whether a checkpoint may name a snapshot, which lets later attempts open it even if it is hidden.</summary>
    public static bool MayPin(CatalogView view, OperationRecord operation, ulong snapshot)
    {
        if (snapshot == 0 || Pins(operation, snapshot))
        {
            return true;
        }

        OperationVolume? source = operation.Request.Source;
        CatalogVolume? volume = source is null ? null : view.Catalog.Find(OperationTable.GetKey(source));
        return volume is not null && volume.Attended.Any(a => a.Snapshot == snapshot && a.Operation == operation.Id);
    }

    /// <summary>Returns the snapshot that a command opens, if its operation's checkpoint names it; otherwise null.</summary>
    public static ulong? FindPinnedSnapshot(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        if (!ulong.TryParse(command.Snapshot, out ulong snapshot) || !editor.GetSnapshots(volume).Contains(snapshot))
        {
            return null;
        }

        bool ReadsSnapshot(OperationRecord operation) =>
            operation.Request?.Source is not null
            && OperationTable.GetKey(operation.Request.Source) == volume.Key
            && Pins(operation, snapshot);

        return FindOperationsOf(editor, command).Any(ReadsSnapshot) ? snapshot : null;
    }

    /// <summary>
    /// Returns the operations for which a command may act. A copy opens its source before it begins, so that handle
    /// names no attempt when it registers again, and is recognized by its process.
    /// </summary>
    private static IEnumerable<OperationRecord> FindOperationsOf(CatalogEditor editor, VolumeCommand command)
    {
        if (command.Attempt is not null)
        {
            OperationRecord? named = editor.Operations.Find(command.Attempt.Id);
            return named is null ? [] : [named];
        }

        if (command.Open is not { HasOpenedVersion: true })
        {
            return [];
        }

        return editor.Operations.Active.Where(operation =>
            operation.Runner?.Id == command.Client.Id && operation.Runner.Entity == editor.Entity
        );
    }

    private static OperationAttempt Begin(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        OperationRequest request = CreateRequest(editor, volume, command.Operation);
        OperationRecord wanted = new() { Request = request, HasJob = true };
        if (request.Kind == OperationKind.Copy)
        {
            request.Source = DescribeSourceOfCopy(editor, command);
            wanted.Checkpoint = new OperationCheckpoint { Snapshot = request.Source.Snapshot };
        }

        // A new job replaces the volume's previous one, and a new import the abandoned volume of the same name.
        OperationRecord? predecessor = editor.Operations.FindByJob(editor.ReplacedImport ?? volume.Key);
        OperationRecord operation = editor.BeginOperation(wanted, predecessor);
        return editor.Assign(operation, GetProcess(command)).CurrentAttempt;
    }

    private static bool Pins(OperationRecord operation, ulong snapshot) =>
        snapshot == operation.Checkpoint?.Snapshot || snapshot == operation.Checkpoint?.BaseSnapshot;

    private static bool HasJob(CatalogVolume? volume) => volume?.Record is { Job: not null, Trash: null };

    /// <summary>Whether a backup, a mirror or an export has no runner, and nothing left to read.</summary>
    private static bool IsIdleWithoutVolume(Draft draft, OperationRecord operation)
    {
        OperationVolume? volume = operation.Request?.Volume;
        if (volume is null || operation.HasJob || operation.Phase == OperationPhase.Running)
        {
            return false;
        }

        VolumeKey present = draft.Volumes.Follow(OperationTable.GetKey(volume));
        return draft.Volumes.Find(present)?.Record is not { Trash: null };
    }

    private static OperationProcess GetProcess(VolumeCommand command) =>
        new()
        {
            Id = command.Client.Id,
            Host = command.Client.Host,
            Name = command.Client.Process,
        };

    /// <summary>Describes a volume's job. Administrators rely on that, so the client only adds details.</summary>
    private static OperationRequest CreateRequest(CatalogView view, CatalogVolume volume, OperationRequest? details)
    {
        VolumeJob job = volume.Record.Job;
        OperationRequest request = OperationEditor.CleanRequest(details ?? new OperationRequest());
        request.Kind = GetKind(volume.Record, claimed: request.Kind);
        request.Volume = OperationEditor.Describe(view, volume, job.Kind == VolumeJobKind.Restore ? job.Snapshot : 0);
        request.Successor = GetSuccessor(request);
        request.Key = "";
        request.Expendable = false;

        if (job.MoveSource is not null)
        {
            CatalogVolume? source = view.Catalog.Find(new VolumeKey(job.MoveSource.Pool, job.MoveSource.Id));
            string path = source is null ? job.MoveSource.Id : view.GetPath(source);
            request.Source = new OperationVolume
            {
                Pool = job.MoveSource.Pool,
                Id = job.MoveSource.Id,
                Path = path,
            };
            request.Volume.Path = $"{view.GetPoolName(volume.Pool)}/{job.MoveSource.Name}";
        }

        return request;
    }

    /// <param name="claimed">The kind that the client has given, which says where an import comes from.</param>
    private static OperationKind GetKind(VolumeRecord volume, OperationKind claimed) =>
        volume.Job.Kind switch
        {
            VolumeJobKind.Restore => OperationKind.Restore,
            VolumeJobKind.Shrink => OperationKind.Shrink,
            VolumeJobKind.Flatten => OperationKind.Flatten,
            _ when volume.Job.MoveSource is not null => OperationKind.Move,
            _ when volume.IsSecondary => OperationKind.Mirror,
            VolumeJobKind.ImportDiff => OperationKind.ImportDiff,
            _ when claimed is OperationKind.Copy or OperationKind.BackupRestore or OperationKind.ImportDiff => claimed,
            _ => OperationKind.Import,
        };

    private static OperationSuccessor GetSuccessor(OperationRequest request) =>
        request.Kind switch
        {
            OperationKind.Import or OperationKind.ImportDiff or OperationKind.Mirror => OperationSuccessor.None,
            OperationKind.BackupRestore when request.Successor != OperationSuccessor.Worker => OperationSuccessor.None,
            _ => OperationSuccessor.Worker,
        };

    private static OperationVolume DescribeSourceOfCopy(CatalogView view, VolumeCommand command)
    {
        OperationVolume named = command.Operation.Source ?? new OperationVolume();
        VolumeTarget target = new() { Pool = named.Pool, Id = named.Id };
        CatalogVolume source = view.Find(target, VolumeAccess.Read, "copy this volume");
        bool isOpen = source.Attended.Any(a => a.Snapshot == named.Snapshot && a.Entity == view.Entity);
        if (named.Snapshot == 0 || !isOpen)
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                "the source of a copy must be an open snapshot"
            );
        }

        return OperationEditor.Describe(view, source, named.Snapshot);
    }
}

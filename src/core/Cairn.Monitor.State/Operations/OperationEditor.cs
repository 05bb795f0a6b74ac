using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// The transitions of the operations that clients run. Each is part of a catalog transaction, because an attempt and
/// its attachments end together, and so do an operation and its job.
/// </summary>
internal static class OperationEditor
{
    private const int MaxActivePerOwner = 1000;
    private const int MaxRequestBytes = 8 << 10;

    /// <summary>Records an operation of the caller, as yet without a runner.</summary>
    /// <param name="predecessor">
    /// The unfinished operation that it replaces, or null. If the caller is repeating that one, it keeps its ID.
    /// </param>
    public static OperationRecord BeginOperation(
        this CatalogEditor editor,
        OperationRecord wanted,
        OperationRecord? predecessor
    )
    {
        OperationRecord operation = new(wanted)
        {
            Id = editor.Operations.NextId,
            Kind = wanted.Request.Kind,
            Phase = OperationPhase.Queued,
            StartedUnixMs = editor.Draft.StampUnixMs,
        };
        SetOwner(editor, operation);

        if (predecessor is null)
        {
            RequireCapacity(editor);
        }
        else if (IsRepetition(operation, predecessor))
        {
            operation.Id = predecessor.Id;
            operation.Attempt = Dismiss(editor, predecessor).Attempt;
        }
        else
        {
            RequireReplaceable(editor, predecessor);
            editor.EndOperation(predecessor, OperationPhase.Canceled, $"replaced by operation {operation.Id}");
        }

        return editor.Put(operation);
    }

    /// <summary>Begins a new attempt with a process of the caller as its runner.</summary>
    public static OperationRecord Assign(
        this CatalogEditor editor,
        OperationRecord operation,
        OperationProcess? process
    )
    {
        if (process is null || process.Id == 0)
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the client ID is missing");
        }

        OperationRecord assigned = Dismiss(editor, operation);
        assigned.Phase = OperationPhase.Running;
        assigned.Runner = new OperationProcess
        {
            Entity = editor.Entity,
            Id = process.Id,
            Host = CleanMessage(process.Host),
            Name = CleanMessage(process.Name),
        };
        return editor.Put(assigned);
    }

    /// <summary>Leaves an operation to its successor, at the caller's request.</summary>
    public static OperationRecord Queue(this CatalogEditor editor, OperationRecord operation)
    {
        OperationRecord queued = Dismiss(editor, operation);
        queued.Phase = OperationPhase.Queued;
        queued.Interruptions = 0;

        // The caller's rights must not move data between places that another client has chosen.
        bool staysInVolume =
            queued.Undoing || queued.Kind is OperationKind.Restore or OperationKind.Shrink or OperationKind.Flatten;
        if (staysInVolume || queued.Owner == editor.Entity)
        {
            RequireCanWriteVolume(editor, queued);
            SetOwner(editor, queued);
        }

        return editor.Put(queued);
    }

    /// <summary>Records that a runner has stopped on purpose.</summary>
    public static void Release(this CatalogEditor editor, OperationRecord operation)
    {
        bool isResponsibleForData = operation.HasJob && operation.Kind != OperationKind.Flatten;
        bool isContinuedByRepetition = isResponsibleForData || operation.Kind == OperationKind.BucketCopy;
        if (operation.Request.Successor == OperationSuccessor.None && !isContinuedByRepetition)
        {
            editor.Cancel(operation, "its process has stopped");
            return;
        }

        OperationRecord released = Dismiss(editor, operation);
        released.Phase = GetPhaseWithoutRunner(operation);
        editor.Put(released);
    }

    public static void Fail(this CatalogEditor editor, OperationRecord operation, ErrorCode code, string message)
    {
        OperationRecord failed = Dismiss(editor, operation);
        failed.Phase = OperationPhase.Failed;
        failed.ErrorNumber = (uint)code;
        failed.Outcome = CleanMessage(message);
        editor.Put(failed);
    }

    /// <summary>Ends an operation, and undoes its job. If that takes long, the operation ends afterward.</summary>
    /// <param name="error">The error for which it is aborted, or null if it is canceled.</param>
    public static void Cancel(
        this CatalogEditor editor,
        OperationRecord operation,
        string reason,
        ErrorCode? error = null
    )
    {
        OperationRecord canceled = new(operation) { Outcome = CleanMessage(reason), ErrorNumber = (uint)(error ?? 0) };
        CatalogVolume? volume = JobOperations.FindVolume(editor, operation);
        bool isUndone = volume is null || VolumeJobHandler.Undo(editor, volume);
        if (isUndone)
        {
            editor.EndAfterUndo(canceled);
            return;
        }

        canceled.Undoing = true;
        canceled.Checkpoint = null;
        canceled.Request.Successor = OperationSuccessor.Worker;
        editor.Queue(canceled);
    }

    /// <summary>Ends an operation for the reason that <see cref="Cancel"/> has recorded.</summary>
    public static void EndAfterUndo(this CatalogEditor editor, OperationRecord operation)
    {
        OperationPhase phase = operation.ErrorNumber == 0 ? OperationPhase.Canceled : OperationPhase.Aborted;
        editor.EndOperation(operation, phase, operation.Outcome);
    }

    public static void EndOperation(
        this CatalogEditor editor,
        OperationRecord operation,
        OperationPhase phase,
        string outcome
    )
    {
        OperationRecord ended = Dismiss(editor, operation);
        ended.Phase = phase;
        ended.EndedUnixMs = Math.Max(1, editor.Draft.StampUnixMs);
        ended.Outcome = CleanMessage(outcome);
        ended.ErrorNumber = phase == OperationPhase.Aborted ? operation.ErrorNumber : 0;
        ended.Checkpoint = null;
        editor.Put(ended);
    }

    public static OperationPhase GetPhaseWithoutRunner(OperationRecord operation)
    {
        bool hasSuccessor = operation.Request.Successor != OperationSuccessor.None && operation.Owner.Length > 0;
        return hasSuccessor ? OperationPhase.Queued : OperationPhase.Interrupted;
    }

    /// <summary>Returns a copy of a client's request that is fit for the replicated state and for display.</summary>
    public static OperationRequest CleanRequest(OperationRequest request)
    {
        if (request.CalculateSize() > MaxRequestBytes || !Enum.IsDefined(request.Successor))
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                $"the description of an operation must name a valid successor, and have at most {MaxRequestBytes} bytes"
            );
        }

        // A file whose name cannot be shown is treated like a pipe, because an altered name would be another file's.
        return new OperationRequest(request)
        {
            Volume = null,
            Source = null,
            BackupTarget = CleanMessage(request.BackupTarget),
            Backup = CleanMessage(request.Backup),
            Summary = CleanMessage(request.Summary),
            File = request.File.Any(char.IsControl) ? "" : request.File,
        };
    }

    public static string CleanMessage(string text) =>
        ClusterLogRecorder.Truncate(PrintableText.Sanitize(text), OperationRecord.MaxMessageLength);

    /// <summary>Describes a volume or one of its snapshots as the target of an operation.</summary>
    public static OperationVolume Describe(CatalogView view, CatalogVolume volume, ulong snapshot)
    {
        bool showsSnapshot = snapshot != 0 && VolumeSnapshotHandler.IsVisible(volume.GetSnapshot(snapshot));
        return new OperationVolume
        {
            Pool = volume.Pool,
            Id = volume.Record.Id,
            Snapshot = snapshot,
            Path = showsSnapshot ? view.GetPath(volume, snapshot) : view.GetPath(volume),
        };
    }

    /// <summary>
    /// Ends the current attempt. Its attachments are deleted, so that the OSDs reject its writes too.
    /// </summary>
    /// <returns>A copy of the record with the next attempt number, which the caller completes and stores.</returns>
    private static OperationRecord Dismiss(CatalogEditor editor, OperationRecord operation)
    {
        bool BelongsToAttempt(Attachment attachment) => attachment.Operation == operation.Id;

        OperationVolume?[] targets = [operation.Request.Volume, operation.Request.Source];
        foreach (OperationVolume target in targets.OfType<OperationVolume>())
        {
            CatalogVolume? volume = editor.Catalog.Find(OperationTable.GetKey(target));
            if (volume is not null && volume.Attachments.Any(BelongsToAttempt))
            {
                editor.Detach(volume, BelongsToAttempt);
            }
        }

        OperationRecord next = new(operation) { Attempt = operation.Attempt + 1, Claimed = false };
        next.Runner?.Id = 0;
        return next;
    }

    private static bool IsRepetition(OperationRecord operation, OperationRecord predecessor) =>
        operation.Kind == predecessor.Kind
        && operation.Owner == predecessor.Owner
        && operation.DescribeTarget() == predecessor.DescribeTarget()
        && !predecessor.Undoing;

    /// <summary>A new import may replace an abandoned one, but not a volume that only waits for its next runner.</summary>
    private static void RequireReplaceable(CatalogEditor editor, OperationRecord predecessor)
    {
        if (editor.ReplacedImport is not null && predecessor.Phase == OperationPhase.Queued)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeExists,
                $"operation {predecessor.Id} is creating that volume; {OperationAdvice.WaitOrCancel(predecessor.Id)}"
            );
        }
    }

    private static void SetOwner(CatalogView view, OperationRecord operation)
    {
        operation.Owner = view.Entity;
        operation.OwnerIdentity = ResourceIdentity.Find(view.Map, ResourceKind.Entity, view.Entity);
    }

    private static void RequireCanWriteVolume(CatalogView caller, OperationRecord operation)
    {
        CatalogVolume? volume = JobOperations.FindVolume(caller, operation);
        if (volume is not null)
        {
            caller.RequireObjectAccess(volume, Access.Read | Access.Write);
        }
    }

    private static void RequireCapacity(CatalogEditor editor)
    {
        int owned = editor.Operations.Active.Count(operation => operation.Owner == editor.Entity);
        if (editor.Entity.Length > 0 && owned >= MaxActivePerOwner)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"{editor.Entity} already has {MaxActivePerOwner} unfinished operations; see 'cairn operation ls'"
            );
        }
    }
}

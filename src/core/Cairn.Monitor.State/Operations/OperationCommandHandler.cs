using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// Applies what runners, users and the leader say about the operations that clients run. <see cref="JobOperations"/>
/// starts and completes those that change a volume.
/// </summary>
internal static class OperationCommandHandler
{
    /// <summary>An operation that loses this many runners without a new checkpoint probably makes them crash.</summary>
    private const int MaxInterruptions = 5;

    private const int MaxCheckpointBytes = 4200;

    public static ChangeResult Apply(Draft draft, OperationCommand command, string entity)
    {
        if (draft.IsFromRelease01)
        {
            return ChangeResult.Invalid(ErrorCode.UpgradeRequired, "not all monitors support this command yet");
        }

        OperationReply reply = new();
        ChangeResult result = CatalogEditor.Run(draft, entity, editor => Dispatch(editor, command, reply));
        return result with { Volume = null, OperationReply = reply.Attempt is null ? null : reply };
    }

    /// <summary>Records what the leader has observed of an attempt, unless another has begun since.</summary>
    public static ChangeResult Observe(Draft draft, OperationStep step)
    {
        OperationRecord? operation = draft.Operations.Find(step.Id);
        if (operation is null || operation.HasEnded || operation.Attempt != step.Attempt)
        {
            return ChangeResult.Refused(ErrorCode.ConcurrentChange, $"operation {step.Id} has just changed");
        }

        return CatalogEditor.RunAsMonitor(draft, editor => Observe(editor, operation, step));
    }

    private static void Observe(CatalogEditor editor, OperationRecord operation, OperationStep step)
    {
        switch (step.Phase)
        {
            case OperationPhase.Running:
                editor.Put(new OperationRecord(operation) { Phase = OperationPhase.Running, Interruptions = 0 });
                break;
            case OperationPhase.Interrupted:
                RecordLostRunner(editor, operation, step.Reason);
                break;
            case OperationPhase.Failed:
                editor.Fail(operation, ErrorCode.PermissionDenied, step.Reason);
                break;
            case OperationPhase.Queued:
                editor.Release(new OperationRecord(operation) { YieldedMs = editor.Draft.ClockMs });
                break;
            case OperationPhase.Canceled:
                editor.Cancel(operation, step.Reason);
                break;
        }
    }

    /// <summary>The attempt stays valid until another begins, because its runner may only be suspended.</summary>
    private static void RecordLostRunner(CatalogEditor editor, OperationRecord operation, string reason)
    {
        uint interruptions = operation.Interruptions + 1;
        if (interruptions >= MaxInterruptions)
        {
            editor.Fail(operation, ErrorCode.Failed, $"{interruptions} attempts in a row were interrupted: {reason}");
            return;
        }

        OperationPhase phase = OperationEditor.GetPhaseWithoutRunner(operation);
        editor.Put(new OperationRecord(operation) { Phase = phase, Interruptions = interruptions });
    }

    /// <returns>The result message.</returns>
    private static string Dispatch(CatalogEditor editor, OperationCommand command, OperationReply reply) =>
        command.ActionCase switch
        {
            OperationCommand.ActionOneofCase.Start => Start(editor, command, reply),
            OperationCommand.ActionOneofCase.Claim => Claim(editor, command, reply),
            OperationCommand.ActionOneofCase.Update => Update(editor, command),
            OperationCommand.ActionOneofCase.Resume => Resume(editor, command.Resume),
            OperationCommand.ActionOneofCase.Cancel => Cancel(editor, command.Cancel),
            _ => throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the command has no valid action"),
        };

    private static string Start(CatalogEditor editor, OperationCommand command, OperationReply reply)
    {
        RequireCanStart(editor, command.Start);
        OperationRequest request = OperationEditor.CleanRequest(command.Start);
        OperationVolume? named = command.Start.Volume;
        if (named is not null)
        {
            VolumeTarget target = new() { Pool = named.Pool, Id = named.Id };
            CatalogVolume volume = editor.Find(target, VolumeAccess.Read, "read this volume");
            editor.RequireDataAccess(volume);
            request.Volume = OperationEditor.Describe(editor, volume, named.Snapshot);
        }

        OperationRecord? predecessor = editor.Operations.Active.FirstOrDefault(o => HasKey(o, request, editor.Entity));
        if (predecessor?.Phase == OperationPhase.Running)
        {
            ulong id = predecessor.Id;
            throw new VolumeRefusedException(
                ErrorCode.InUse,
                $"operation {id} is already doing that; {OperationAdvice.WaitOrCancel(id)}"
            );
        }

        OperationRecord wanted = new() { Request = request };
        if (predecessor is { HasLastingError: true })
        {
            // The warning stays during the retry, and the checkpoint shows its runner what has failed.
            wanted.ErrorNumber = predecessor.ErrorNumber;
            wanted.Outcome = predecessor.Outcome;
            wanted.Checkpoint = predecessor.Checkpoint;
        }

        if (request.Kind == OperationKind.BucketCopy)
        {
            // Only its caller has the credentials, so a bucket copy is resumed by starting it again.
            wanted.Checkpoint = predecessor?.Checkpoint;
        }

        OperationRecord operation = editor.BeginOperation(wanted, predecessor);
        reply.Checkpoint = operation.Checkpoint;
        reply.Attempt = editor.Assign(operation, command.Process).CurrentAttempt;
        return "";
    }

    private static void RequireCanStart(CatalogView caller, OperationRequest request)
    {
        if (request.Kind == OperationKind.Scrub)
        {
            RequireCanScrub(caller);
            return;
        }

        bool isExport = request is { Kind: OperationKind.Export, Successor: OperationSuccessor.None, Volume: not null };
        if (!isExport && !OperationAccess.ManagesService(caller, request.Kind))
        {
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"{caller.Entity} is not allowed to start this operation; that requires write access to its service's pool"
            );
        }
    }

    private static void RequireCanScrub(CatalogView caller)
    {
        if (!OperationAccess.CanScrub(caller))
        {
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"{caller.Entity} is not allowed to scrub; "
                    + "that requires the OSD capability 'allow *' or the mon capability 'profile operator'"
            );
        }
    }

    private static bool HasKey(OperationRecord operation, OperationRequest request, string entity)
    {
        if (request.Key.Length == 0 || operation.Kind != request.Kind || operation.Request.Key != request.Key)
        {
            return false;
        }

        // Any reader can export, and must not be able to block the exports of others.
        return request.Kind != OperationKind.Export || operation.Owner == entity;
    }

    private static string Claim(CatalogEditor editor, OperationCommand command, OperationReply reply)
    {
        OperationRecord operation = OperationAccess.Find(editor, editor.Operations, command.Claim.Id);
        if (operation.Phase != OperationPhase.Queued || operation.Attempt != command.Claim.Number)
        {
            throw new VolumeRefusedException(ErrorCode.ConcurrentChange, $"operation {operation.Id} is not queued");
        }

        if (!OperationAccess.CanRun(editor, operation))
        {
            throw Deny(editor, "run", operation);
        }

        OperationRecord assigned = editor.Assign(operation, command.Process);
        editor.Put(new OperationRecord(assigned) { Claimed = true });
        reply.Attempt = assigned.CurrentAttempt;
        reply.Checkpoint = operation.Checkpoint;
        return "";
    }

    private static string Update(CatalogEditor editor, OperationCommand command)
    {
        OperationUpdate update = command.Update;
        OperationAttempt attempt = update.Attempt ?? new OperationAttempt();
        OperationRecord? operation = editor.Operations.Find(attempt.Id);
        if (operation is null || !OperationAccess.IsRunner(operation, attempt, editor.Entity, command.Process?.Id ?? 0))
        {
            (ErrorCode code, string message) = OperationAccess.ExplainDismissal(editor, attempt.Id);
            throw new VolumeRefusedException(code, message);
        }

        operation = StoreCheckpoint(editor, operation, update);
        ErrorCode error = ErrorCodes.FromNumber(update.ErrorNumber) ?? ErrorCode.Failed;
        switch (update.Phase)
        {
            case OperationPhase.Running:
                break;
            case OperationPhase.Interrupted:
                Release(editor, operation, update);
                break;
            case OperationPhase.Failed:
                editor.Fail(operation, error, update.Outcome);
                break;
            case OperationPhase.Aborted:
                RequireCanControl(editor, "abort", operation);
                editor.Cancel(operation, update.Outcome, error);
                break;
            case OperationPhase.Completed when !operation.HasJob:
                editor.EndOperation(operation, OperationPhase.Completed, update.Outcome);
                break;
            default:
                throw new VolumeRefusedException(ErrorCode.InvalidArgument, $"invalid phase {update.Phase}");
        }

        return "";
    }

    /// <summary>A runner that leaves because of an error counts as lost, so that the error cannot recur forever.</summary>
    private static void Release(CatalogEditor editor, OperationRecord operation, OperationUpdate update)
    {
        editor.Release(operation);
        OperationRecord released = editor.Operations.Records[operation.Id];
        if (update.ErrorNumber != 0 && !released.HasEnded)
        {
            RecordLostRunner(editor, released, update.Outcome);
        }
    }

    /// <returns>The stored operation.</returns>
    private static OperationRecord StoreCheckpoint(
        CatalogEditor editor,
        OperationRecord operation,
        OperationUpdate update
    )
    {
        OperationCheckpoint? checkpoint = update.Checkpoint;
        if (checkpoint is null || checkpoint.Sequence <= (operation.Checkpoint?.Sequence ?? 0))
        {
            return operation;
        }

        bool isValid =
            checkpoint.CalculateSize() <= MaxCheckpointBytes
            && JobOperations.MayPin(editor, operation, checkpoint.Snapshot)
            && JobOperations.MayPin(editor, operation, checkpoint.BaseSnapshot);
        if (isValid)
        {
            OperationCheckpoint unchanged = new(operation.Checkpoint ?? new()) { Sequence = checkpoint.Sequence };
            uint interruptions = checkpoint.Equals(unchanged) ? operation.Interruptions : 0;
            return editor.Put(
                new OperationRecord(operation) { Checkpoint = checkpoint, Interruptions = interruptions }
            );
        }

        // A runner that stops has not relied on its last checkpoint, so the previous one is still true.
        if (update.Phase != OperationPhase.Running)
        {
            return operation;
        }

        throw new VolumeRefusedException(
            ErrorCode.InvalidArgument,
            "the checkpoint is too large, or the snapshot that is being copied is no longer open"
        );
    }

    private static string Resume(CatalogEditor editor, ulong id)
    {
        OperationRecord operation = FindUnfinished(editor, "resume", id);
        if (!operation.IsHalted)
        {
            return $"operation {id} is already in progress";
        }

        if (!operation.IsRunByLeader)
        {
            RequireCanControl(editor, "resume", operation);
        }

        if (operation.IsRunByLeader || operation.Request.Successor == OperationSuccessor.None)
        {
            throw new VolumeRefusedException(
                ErrorCode.Refused,
                $"the cluster cannot resume operation {id} by itself; {OperationAdvice.GetRemedy(operation)}"
            );
        }

        OperationRecord resumed = new(operation);
        if (!operation.HasLastingError)
        {
            resumed.Outcome = operation.Undoing ? $"undone by {editor.Entity}" : "";
            resumed.ErrorNumber = 0;
        }

        OperationRecord queued = editor.Queue(resumed);
        if (WorkerPolicy.IsOwnerRevoked(editor.Map, queued))
        {
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"only {queued.Owner} can resume operation {id}, with a new key; otherwise run 'cairn operation cancel {id}'"
            );
        }

        return $"resumed operation {id}";
    }

    private static string Cancel(CatalogEditor editor, ulong id)
    {
        OperationRecord operation = FindUnfinished(editor, "cancel", id);
        RequireCanControl(editor, "cancel", operation);

        bool isAlreadyUndoing = operation.Undoing && !operation.IsHalted;
        if (!isAlreadyUndoing)
        {
            editor.Cancel(operation, $"canceled by {editor.Entity}");
        }

        if (editor.Operations.Records[id].Undoing)
        {
            return $"canceling operation {id}; the volume can be used when its previous content has been restored";
        }

        if (operation.Kind == OperationKind.Shrink)
        {
            return $"canceled operation {id}; the volume keeps its new size, "
                + "and its next resize frees the rest of the discarded data";
        }

        return $"canceled operation {id}";
    }

    private static OperationRecord FindUnfinished(CatalogEditor editor, string verb, ulong id)
    {
        OperationRecord operation = OperationAccess.Find(editor, editor.Operations, id);
        if (operation.HasEnded)
        {
            throw new VolumeRefusedException(ErrorCode.Refused, $"cannot {verb} operation {id}: it has already ended");
        }

        return operation;
    }

    private static void RequireCanControl(CatalogView caller, string verb, OperationRecord operation)
    {
        if (operation.IsRunByLeader)
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                $"operation {operation.Id} needs a safety check, so it must be canceled with OperationCancel"
            );
        }

        if (!OperationAccess.CanControl(caller, operation))
        {
            throw Deny(caller, verb, operation);
        }
    }

    private static VolumeRefusedException Deny(CatalogView caller, string verb, OperationRecord operation) =>
        new(ErrorCode.PermissionDenied, $"{caller.Entity} is not allowed to {verb} operation {operation.Id}");
}

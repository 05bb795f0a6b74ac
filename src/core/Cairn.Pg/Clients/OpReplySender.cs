using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>Sends replies to clients, including replies to resent requests that were already applied.</summary>
internal sealed class OpReplySender(PgContext pg, WriteReplicator writeReplicator)
{
    public void Send(WaitingOp op, OpStatus status, Eversion version, IReadOnlyList<StepResult> results, string message)
    {
        OsdOpReply reply = CreateReply(op, status, version, results, message);
        pg.Effects.Add(new ReplyToClient(op.ConnectionToken, reply));
    }

    public void SendError(WaitingOp op, OpStatus status, string message) =>
        Send(op, status, Eversion.Zero, [], message);

    /// <summary>
    /// Creates a reply. If the client's map predates the newest snapshot, the reply includes the epoch that the client
    /// needs in order to see that snapshot.
    /// </summary>
    public OsdOpReply CreateReply(
        WaitingOp op,
        OpStatus status,
        Eversion version,
        IReadOnlyList<StepResult> results,
        string message = ""
    )
    {
        Epoch lastSnapshotEpoch = pg.Map.LastSnapshotEpoch;
        return new OsdOpReply(op.Op.Id, status, version, results, message)
        {
            SnapshotEpoch = lastSnapshotEpoch > op.Op.MapEpoch ? lastSnapshotEpoch : Epoch.None,
            Position = op.IsWrite ? pg.Position : Eversion.Zero,
        };
    }

    /// <summary>Rejects an operation if the current map does not allow it.</summary>
    /// <returns>False if the operation may continue.</returns>
    public bool TryReject(WaitingOp op)
    {
        OsdOpReply? refusal = ClientAuthorizer.Authorize(pg.Map, op.Client, op.Op);
        if (refusal is null)
        {
            return false;
        }

        pg.Effects.Add(new ReplyToClient(op.ConnectionToken, refusal));
        return true;
    }

    /// <summary>
    /// Drops an operation that this OSD does not serve, or not yet. The client must catch up with this OSD's map,
    /// choose the primary again, and resend the operation.
    /// </summary>
    public void Drop(WaitingOp op) => pg.Effects.Add(new DropClientOp(op.ConnectionToken, op.Op.Id, pg.Map.Epoch));

    /// <summary>Instructs the client to back off and resend the operation when the PG can serve I/O again.</summary>
    public void SendBackoff(WaitingOp op) =>
        pg.Effects.Add(new DropClientOp(op.ConnectionToken, op.Op.Id, pg.Map.Epoch, IsBackoff: true));

    /// <summary>
    /// Replies to a resend of a request that is already in the log. The reply has the result of the original write,
    /// which is never applied twice. If that write is still in flight, the reply waits until it is committed.
    /// </summary>
    public void ReplyToDuplicate(WaitingOp op, ObjectId head, DupEntry original)
    {
        // The write is in the log, but its data may have been given up while its client was waiting for the reply.
        if (original.Status == OpStatus.Ok && pg.Log.WasMarkedLostAfter(head, original.Version))
        {
            SendError(op, OpStatus.OutcomeUnknown, "outcome unknown: the object was marked lost after this write");
            return;
        }

        InFlightWrite? write = writeReplicator.Find(original.Version);
        OsdOpReply reply = CreateDuplicateReply(op, original);
        if (write is null)
        {
            pg.Effects.Add(new ReplyToClient(op.ConnectionToken, reply));
        }
        else
        {
            write.ReplyOnCommit(op, reply);
        }
    }

    /// <summary>Rebuilds the reply to the original request from what the log has kept of it.</summary>
    private OsdOpReply CreateDuplicateReply(WaitingOp op, DupEntry original)
    {
        if (original.Status != OpStatus.Ok)
        {
            const string Message = "duplicate request; returning the original result";

            // The copy that has expired was not executed, but another copy may have been executed before it.
            bool isUnknown = original.Status == OpStatus.Expired && op.MayBeExecuted;
            OpStatus status = isUnknown ? OpStatus.OutcomeUnknown : original.Status;
            return CreateReply(op, status, Eversion.Zero, results: [], Message);
        }

        if (original.Results is not null)
        {
            StepResult[] loggedResults = LoggedResultCodec.Decode(original.Results);
            return CreateReply(op, OpStatus.Ok, original.Version, loggedResults);
        }

        // The log stores only small results. Larger ones cannot be computed again, because the object has changed.
        bool expectsResults = op.Op.Steps.Any(static step => step.Traits.HasFlag(StepTraits.ReturnsResult));
        if (expectsResults)
        {
            return CreateReply(op, OpStatus.ResultsLost, original.Version, [], "the operation was already applied");
        }

        StepResult[] emptyResults = [.. op.Op.Steps.Select(static _ => StepResult.Done)];
        return CreateReply(op, OpStatus.Ok, original.Version, emptyResults);
    }
}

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
    public void Send(
        WaitingOp op,
        OpStatus status,
        Eversion version,
        IReadOnlyList<StepResult> results,
        string message
    ) =>
        pg.Effects.Add(
            new ReplyToClient(
                op.ConnectionToken,
                new OsdOpReply(op.Op.Id, status, version, results, message) { SnapshotEpoch = GetSnapshotEpoch(op.Op) }
            )
        );

    /// <summary>
    /// Returns the epoch that the client needs in order to see the newest snapshot. It is only set shortly after a
    /// snapshot is created.
    /// </summary>
    public Epoch GetSnapshotEpoch(OsdOp op) =>
        pg.Map.LastSnapshotEpoch > op.MapEpoch ? pg.Map.LastSnapshotEpoch : Epoch.None;

    /// <summary>Rejects an operation if the current map does not allow it.</summary>
    /// <returns>False if the operation may continue.</returns>
    public bool TryReject(WaitingOp op)
    {
        if (ClientAuthorizer.Authorize(pg.Map, op.Client, op.Op) is not { } refusal)
        {
            return false;
        }

        pg.Effects.Add(new ReplyToClient(op.ConnectionToken, refusal));
        return true;
    }

    /// <summary>
    /// Drops an operation that this OSD does not serve. The client must get a newer map and choose the primary again.
    /// </summary>
    public void Drop(WaitingOp op) => pg.Effects.Add(new DropClientOp(op.ConnectionToken, op.Op.Id, pg.Map.Epoch));

    /// <summary>Instructs the client to back off and resend the operation when the PG can serve I/O again.</summary>
    public void SendBackoff(WaitingOp op) =>
        pg.Effects.Add(new DropClientOp(op.ConnectionToken, op.Op.Id, pg.Map.Epoch, IsBackoff: true));

    /// <summary>
    /// Replies to a resend of a request that is already in the log. The reply has the result of the original write,
    /// which is never applied twice.
    /// </summary>
    /// <remarks>
    /// The log stores only small results, and the object has changed since. A client that expects others is informed
    /// that they are lost.
    /// </remarks>
    public void ReplyToDuplicate(WaitingOp op, DupEntry done)
    {
        InFlightWrite? write = writeReplicator.Find(done.Version);
        Epoch snapshotEpoch = GetSnapshotEpoch(op.Op);
        OsdOpReply reply =
            done.Status != OpStatus.Ok
                ? new OsdOpReply(
                    op.Op.Id,
                    done.Status,
                    Eversion.Zero,
                    [],
                    "duplicate request; returning the original result"
                )
            : done.Results is { } results
                ? new OsdOpReply(op.Op.Id, OpStatus.Ok, done.Version, LoggedResultCodec.Decode(results))
            : op.Op.Steps.Any(static s => s.Traits.HasFlag(StepTraits.ReturnsResult))
                ? new OsdOpReply(op.Op.Id, OpStatus.ResultsLost, done.Version, [], "the operation was already applied")
            : new OsdOpReply(op.Op.Id, OpStatus.Ok, done.Version, [.. op.Op.Steps.Select(static _ => StepResult.Done)]);
        reply = snapshotEpoch > Epoch.None ? reply with { SnapshotEpoch = snapshotEpoch } : reply;
        if (write is null)
        {
            pg.Effects.Add(new ReplyToClient(op.ConnectionToken, reply));
        }
        else
        {
            write.Replies.Add((op.ConnectionToken, reply));
            write.Ops.Add(op);
        }
    }
}

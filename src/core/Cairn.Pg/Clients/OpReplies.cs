using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Log;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>Builds the replies to clients, including those to resent requests that were already applied.</summary>
internal sealed class OpReplies(PgContext pg, Replication replication)
{
    public void Send(WaitingOp op, OpStatus status, Eversion version, IReadOnlyList<StepResult> results, string message) =>
        pg.Effects.Add(new ReplyToClient(op.ConnectionToken, new OsdOpReply(op.Op.Id, status, version, results, message)
        {
            SnapshotEpoch = SnapshotEpochFor(op.Op),
        }));

    /// <summary>
    /// The epoch that the client needs in order to know the newest snapshot. It is only set just after a snapshot was made.
    /// </summary>
    public Epoch SnapshotEpochFor(OsdOp op) => pg.Map.SnapshotsMadeIn > op.MapEpoch ? pg.Map.SnapshotsMadeIn : Epoch.None;

    /// <summary>Refuses an operation if the current map forbids it.</summary>
    /// <returns>False if the operation may continue.</returns>
    public bool TryRefuse(WaitingOp op)
    {
        if (ClientGate.Refusal(pg.Map, op.By, op.Op) is not { } refusal)
        {
            return false;
        }

        pg.Effects.Add(new ReplyToClient(op.ConnectionToken, refusal));
        return true;
    }

    /// <summary>Drops an operation that this OSD does not serve. The client must get a newer map and choose the primary again.</summary>
    public void Drop(WaitingOp op) => pg.Effects.Add(new DropClientOp(op.ConnectionToken, op.Op.Id, pg.Map.Epoch));

    /// <summary>Tells the client to back off, and to resend the operation when the PG serves again.</summary>
    public void GiveBack(WaitingOp op) => pg.Effects.Add(new DropClientOp(op.ConnectionToken, op.Op.Id, pg.Map.Epoch, IsToBackOff: true));

    /// <summary>
    /// Answers a resend of a request that is already in the log. It gets the original write's outcome and is never applied twice.
    /// </summary>
    /// <remarks>
    /// The log does not keep the steps' results, and the object has changed since. A client that asked for results is told that they are
    /// lost.
    /// </remarks>
    public void Again(WaitingOp op, DupEntry done)
    {
        InFlightWrite? write = replication.Find(done.Version);
        Epoch snapshotEpoch = SnapshotEpochFor(op.Op);
        OsdOpReply reply = done.Status != OpStatus.Ok ? new OsdOpReply(op.Op.Id, done.Status, Eversion.Zero, [], "as answered before")
            : op.Op.Steps.Any(static s => s.Traits.HasFlag(StepTraits.Returns))
                ? new OsdOpReply(op.Op.Id, OpStatus.ResultsLost, done.Version, [], "applied before")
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

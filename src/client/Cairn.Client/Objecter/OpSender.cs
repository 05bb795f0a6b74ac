using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// Transmits operations, and holds back those for which an OSD has requested a backoff (see
/// <see cref="SessionBackoffs"/>).
/// </summary>
/// <remarks><see cref="OsdObjecter"/> decides when an operation is sent, and makes every call under its lock.</remarks>
internal sealed class OpSender(
    ulong clientId,
    InFlightOpTable ops,
    SessionTable sessions,
    SendBatcher batcher,
    TimeProvider time
)
{
    private Epoch _snapshotEpoch;

    /// <summary>Records the latest snapshot epoch seen in a reply. Later requests carry it.</summary>
    public void RecordSnapshotEpoch(Epoch epoch) => _snapshotEpoch = epoch > _snapshotEpoch ? epoch : _snapshotEpoch;

    /// <summary>
    /// Sends an operation to its primary. If this map has no primary that can serve it, the operation waits for the
    /// next map.
    /// </summary>
    public void Send(OsdMap map, PendingOp op)
    {
        OsdId primary = op.Target!.Mapping.ActingPrimary;
        if ((map.Flags & OsdMapFlags.Pause) != 0 || map.GetOsd(primary) is not { Up: true } state)
        {
            (op.Session, op.State) = (null, OpState.WaitingForMap);
            return;
        }

        op.Session = sessions.GetOrCreate(primary, state);
        if (op.Session.Backoffs.IsBlocked(op))
        {
            op.State = OpState.Held;
        }
        else
        {
            Transmit(map, op);
        }
    }

    public void Transmit(OsdMap map, PendingOp op)
    {
        op.State = OpState.Sent;
        op.SentEpoch = map.Epoch;
        op.StartEpoch = op.StartEpoch == Epoch.None ? map.Epoch : op.StartEpoch;
        if (op.Session!.Connection is { } connection)
        {
            if (batcher.TryDefer(op))
            {
                connection.Enqueue(CreateFrame(op), op.BorrowBuffers(time));
            }
            else
            {
                connection.Send(CreateFrame(op), op.BorrowBuffers(time));
            }
        }
    }

    private OsdOpFrame CreateFrame(PendingOp op) =>
        new(
            new OsdOp(new RequestId(clientId, op.Sequence), op.Target!.Pg, op.Object, op.SentEpoch, op.Steps)
            {
                Backoff = op.Session!.Backoffs.GetBackoffId(op.Target.Pg),
                SnapshotEpoch = _snapshotEpoch > op.SentEpoch ? _snapshotEpoch : Epoch.None,
                StartEpoch = op.StartEpoch,
                PoolIdentity = op.PoolIdentity,
                Trace = op.Trace,
            }
        )
        {
            FirstSent = op is { IsSent: true, IsWrite: true } ? op.FirstSent : null,
            PayloadOwner = op,
        };

    public void HandleBackoff(OsdMap map, OsdSession session, PendingOp op, OpRejectedFrame rejection)
    {
        op.State = OpState.Held;
        session.Backoffs.Add(rejection.Backoff, rejection.IsObjectBackoff, op);
        if (rejection.IsObjectBackoff)
        {
            SendHeldOps(map, session, op.Target!.Pg);
        }
    }

    public void ReleaseBackoff(OsdMap map, PendingOp completed)
    {
        if (completed is { Session: { } session, Target: { } target } && session.Backoffs.Release(completed))
        {
            SendHeldOps(map, session, target.Pg);
        }
    }

    /// <summary>Ends all backoffs, because after a map change the OSDs may be able to serve everything again.</summary>
    public void ReleaseAllBackoffs()
    {
        foreach (OsdSession session in sessions.All)
        {
            session.Backoffs.ReleaseAll();
        }
    }

    /// <summary>
    /// Resends the oldest held operation of each object. If an entire PG is held, only one object is retried per call.
    /// The OSD may accept a request and block it indefinitely while the PG serves others, so the next call retries a
    /// different object.
    /// </summary>
    public void RetryHeldOps(OsdMap map)
    {
        HashSet<ObjectId> retried = [];
        HashSet<PgId> retriedPgs = [];
        foreach (PendingOp op in ops.InOrder)
        {
            bool isFirst = op.Object is null || retried.Add(op.Object);
            if (
                op.State == OpState.Held
                && isFirst
                && (!op.Session!.Backoffs.IsPgBlocked(op.Target!.Pg) || retriedPgs.Add(op.Target.Pg))
            )
            {
                Transmit(map, op);
            }
        }
    }

    private void SendHeldOps(OsdMap map, OsdSession session, PgId pg)
    {
        foreach (
            PendingOp op in ops.InOrder.Where(o =>
                o.State == OpState.Held && o.Session == session && o.Target!.Pg == pg && !session.Backoffs.IsBlocked(o)
            )
        )
        {
            Transmit(map, op);
        }
    }
}

using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>Puts operations on the wire, and holds back those that an OSD refuses for now (see <see cref="SessionBackoffs"/>).</summary>
/// <remarks><see cref="OsdObjecter"/> decides when an operation is to be sent, and makes every call under its lock.</remarks>
internal sealed class OpSender(ulong clientId, OpLedger ops, SessionTable sessions, HeldSends held, TimeProvider time)
{
    private Epoch _snapshotEpoch;

    /// <summary>Remembers the newest snapshot that a reply told of. Later requests pass it on.</summary>
    public void NoteSnapshotEpoch(Epoch epoch) => _snapshotEpoch = epoch > _snapshotEpoch ? epoch : _snapshotEpoch;

    /// <summary>Sends an operation to its primary. If this map names none that can serve, it waits for the next map.</summary>
    public void Send(OsdMap map, PendingOp op)
    {
        OsdId primary = op.Target!.Mapping.ActingPrimary;
        if ((map.Flags & OsdMapFlags.Pause) != 0 || map.Osd(primary) is not { Up: true } state)
        {
            (op.Session, op.State) = (null, OpState.Unserved);
            return;
        }

        op.Session = sessions.Get(primary, state);
        if (op.Session.Backoffs.Holds(op))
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
        op.State = OpState.UnderWay;
        op.SentEpoch = map.Epoch;
        op.BegunIn = op.BegunIn == Epoch.None ? map.Epoch : op.BegunIn;
        if (op.Session!.Connection is { } connection)
        {
            if (held.IsToWait(op))
            {
                connection.Hold(MakeFrame(op), op.Lend(time));
            }
            else
            {
                connection.Send(MakeFrame(op), op.Lend(time));
            }
        }
    }

    private OsdOpFrame MakeFrame(PendingOp op) =>
        new(new OsdOp(new RequestId(clientId, op.Sequence), op.Target!.Pg, op.Object, op.SentEpoch, op.Steps)
        {
            Backoff = op.Session!.Backoffs.OrderFor(op.Target.Pg),
            SnapshotEpoch = _snapshotEpoch > op.SentEpoch ? _snapshotEpoch : Epoch.None,
            BegunIn = op.BegunIn,
            Trace = op.Trace,
        })
        {
            FirstSent = op is { IsSent: true, IsWrite: true } ? op.FirstSent : null,
        };

    public void BackOff(OsdMap map, OsdSession session, PendingOp op, OpRejectedFrame refusal)
    {
        op.State = OpState.Held;
        session.Backoffs.Obey(refusal.Backoff, refusal.IsOfObject, op);
        if (refusal.IsOfObject)
        {
            SendHeld(map, session, op.Target!.Pg);
        }
    }

    public void EndBackoff(OsdMap map, PendingOp answered)
    {
        if (answered is { Session: { } session, Target: { } target } && session.Backoffs.End(answered))
        {
            SendHeld(map, session, target.Pg);
        }
    }

    /// <summary>Ends all backoffs, because with a new map the OSDs may serve everything again.</summary>
    public void EndBackoffs()
    {
        foreach (OsdSession session in sessions.All)
        {
            session.Backoffs.EndAll();
        }
    }

    /// <summary>
    /// Sends the oldest held operation of each object again. If a whole PG is held, it does so for one object at a time. The OSD may take
    /// a request and keep it waiting for ever while the PG serves others. That is why the next call asks for another object.
    /// </summary>
    public void AskAgain(OsdMap map)
    {
        HashSet<ObjectId> asked = [];
        HashSet<PgId> askedPgs = [];
        foreach (PendingOp op in ops.InOrder)
        {
            bool isFirst = op.Object is null || asked.Add(op.Object);
            if (op.State == OpState.Held && isFirst && (!op.Session!.Backoffs.HoldsPg(op.Target!.Pg) || askedPgs.Add(op.Target.Pg)))
            {
                Transmit(map, op);
            }
        }
    }

    private void SendHeld(OsdMap map, OsdSession session, PgId pg)
    {
        foreach (PendingOp op in ops.InOrder.Where(
            o => o.State == OpState.Held && o.Session == session && o.Target!.Pg == pg && !session.Backoffs.Holds(o)))
        {
            Transmit(map, op);
        }
    }
}

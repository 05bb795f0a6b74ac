using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// Transmits operations, and holds back those for which an OSD has requested a backoff (see
/// <see cref="SessionBackoffs"/>).
/// </summary>
/// <remarks><see cref="OsdObjecter"/> decides when an operation is sent, and makes every call under its lock.</remarks>
internal sealed class OpSender(ulong clientId, InFlightOpTable ops, SessionTable sessions, SendBatcher batcher)
{
    private Epoch _snapshotEpoch;

    /// <summary>Records the latest snapshot epoch seen in a reply. Later requests carry it.</summary>
    public void RecordSnapshotEpoch(Epoch epoch)
    {
        if (epoch > _snapshotEpoch)
        {
            _snapshotEpoch = epoch;
        }
    }

    /// <summary>
    /// Sends an operation to its primary. If this map has no primary that can serve it, the operation waits for the
    /// next map.
    /// </summary>
    public void Send(OsdMap map, PendingOp op)
    {
        OsdId primary = op.Target!.Mapping.ActingPrimary;
        OsdState? state = map.GetOsd(primary);
        bool isClusterPaused = (map.Flags & OsdMapFlags.Pause) != 0;
        if (isClusterPaused || state is not { Up: true })
        {
            op.Session = null;
            op.State = OpState.WaitingForMap;
            return;
        }

        // If the OSD has requested a backoff for the PG or the object, the operation is held until that ends.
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

    /// <summary>
    /// Sends an operation that an OSD has returned, and the reads that follow it on its object. The OSD drops those
    /// too, and a new write could overtake them before the client has learned that.
    /// </summary>
    public void SendWithFollowingReads(OsdMap map, PendingOp op)
    {
        Send(map, op);
        if (!op.IsWrite)
        {
            return;
        }

        for (PendingOp? next = op.Next; next is { IsWrite: false }; next = next.Next)
        {
            // A second copy of a notification could be delivered again, so it is resent only once it has been returned.
            if (!next.WaitsForClients)
            {
                Send(map, next);
            }
        }
    }

    /// <summary>
    /// Sends an operation on its session, regardless of backoffs. If the session is not connected, the objecter calls
    /// this again once it is.
    /// </summary>
    public void Transmit(OsdMap map, PendingOp op)
    {
        op.State = OpState.Sent;
        op.SentEpoch = map.Epoch;

        // An operation that was submitted before the first map starts in the epoch of its first attempt.
        if (op.StartEpoch == Epoch.None)
        {
            op.StartEpoch = map.Epoch;
        }

        IDataConnection? connection = op.Session!.Connection;
        if (connection is null)
        {
            return;
        }

        WriteToConnection(connection, op);
    }

    /// <summary>Sends an operation's frame, either now or with the current batch.</summary>
    private void WriteToConnection(IDataConnection connection, PendingOp op)
    {
        // A deferred operation is only queued on the connection, which the batcher flushes later.
        bool isDeferred = batcher.TryDefer(op);

        // The predecessor is the earlier write to the same object that this operation must not overtake.
        op.Predecessor = ops.FindPredecessor(op);
        if (op.IsWrite)
        {
            // A copy is one transmission of the write. This records that an OSD may execute it from now on.
            op.BeginCopy(op.Target!.Position);
        }

        // The frame refers to the caller's buffers, which stay borrowed until the connection disposes borrowedBuffers.
        OsdOpFrame frame = CreateFrame(op);
        IDisposable borrowedBuffers = op.BorrowBuffers();
        if (isDeferred)
        {
            connection.Enqueue(frame, borrowedBuffers);
        }
        else
        {
            connection.Send(frame, borrowedBuffers);
        }
    }

    private OsdOpFrame CreateFrame(PendingOp op)
    {
        RequestId id = new(clientId, op.Sequence);
        PgId pg = op.Target!.Pg;
        OsdOp request = new(id, pg, op.Object, op.SentEpoch, op.Steps)
        {
            Backoff = op.Session!.Backoffs.GetBackoffId(pg),
            SnapshotEpoch = _snapshotEpoch > op.SentEpoch ? _snapshotEpoch : Epoch.None,
            StartEpoch = op.StartEpoch,
            PoolIdentity = op.PoolIdentity,
            IsResend = op.IsResend,
            Position = op.Position,
            Predecessor = op.Predecessor,
            Trace = op.Trace,
        };
        return new OsdOpFrame(request) { PayloadOwner = op };
    }

    /// <summary>Holds back an operation that the OSD has rejected with a backoff for its object or its PG.</summary>
    public void HandleBackoff(OsdMap map, OsdSession session, PendingOp op, OpRejectedFrame rejection)
    {
        op.State = OpState.Held;
        if (rejection.IsObjectBackoff)
        {
            // The OSD serves the rest of the PG, so operations on other objects need not wait any longer.
            session.Backoffs.BlockObject(rejection.Backoff, op);
            SendHeldOps(map, session, op.Target!.Pg);
        }
        else
        {
            session.Backoffs.BlockPg(rejection.Backoff, op);
        }
    }

    /// <summary>Ends the backoffs for the PG and object of a completed operation, and sends what they held.</summary>
    public void ReleaseBackoff(OsdMap map, PendingOp completed)
    {
        OsdSession? session = completed.Session;
        if (session is null || completed.Target is null)
        {
            return;
        }

        bool hasEndedBackoff = session.Backoffs.Release(completed);
        if (hasEndedBackoff)
        {
            SendHeldOps(map, session, completed.Target.Pg);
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
    /// Resends operations that are held because an OSD has requested a backoff: the oldest one of each object, but only
    /// one per call for a placement group (PG) that is blocked as a whole.
    /// </summary>
    /// <remarks>
    /// A resent operation is no longer held, so the next call tries another object. That matters because the OSD may
    /// block one object indefinitely while it serves others.
    /// </remarks>
    public void RetryHeldOps(OsdMap map)
    {
        HashSet<ObjectId> seenObjects = [];
        HashSet<PgId> retriedPgs = [];
        foreach (PendingOp op in ops.InOrder)
        {
            // Operations on one object must stay in order, so only the oldest can be retried. An operation on a whole
            // PG has no object, and no such order.
            bool isOldestOfObject = true;
            if (op.Object is not null)
            {
                isOldestOfObject = seenObjects.Add(op.Object);
            }

            if (op.State == OpState.Held && isOldestOfObject)
            {
                RetryHeldOp(map, op, retriedPgs);
            }
        }
    }

    /// <summary>Resends a held operation, unless its whole PG is blocked and has already had a retry.</summary>
    private void RetryHeldOp(OsdMap map, PendingOp op, HashSet<PgId> retriedPgs)
    {
        // A held operation always has a target and a session.
        PgId pg = op.Target!.Pg;
        if (op.Session!.Backoffs.IsPgBlocked(pg))
        {
            bool isFirstOfPg = retriedPgs.Add(pg);
            if (!isFirstOfPg)
            {
                return;
            }
        }

        Transmit(map, op);
    }

    /// <summary>Sends the held operations of a PG that no backoff blocks any longer, in submission order.</summary>
    private void SendHeldOps(OsdMap map, OsdSession session, PgId pg)
    {
        foreach (PendingOp op in ops.InOrder)
        {
            bool isHeldForPg = op.State == OpState.Held && op.Session == session && op.Target!.Pg == pg;
            if (isHeldForPg && !session.Backoffs.IsBlocked(op))
            {
                Transmit(map, op);
            }
        }
    }
}

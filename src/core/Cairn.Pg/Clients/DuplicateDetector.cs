using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;

namespace Cairn.Pg.Clients;

/// <summary>
/// Decides whether a write is new, a duplicate, or in doubt. Only a new write is executed, so each is applied at most
/// once, whichever of its copies arrives first and however long the others are delayed.
/// </summary>
/// <remarks>
/// Every executed request is in the log or covered by its <see cref="RequestFloors"/>, also after a crash. The decision
/// is made before an operation waits for its object, because the log may drop records while it waits.
/// <para>
/// A write in doubt is refused, and its client may send it again as a new request. The client's later operations on the
/// object must not overtake it, so an operation is admitted only if its <see cref="OsdOp.Predecessor"/> was accepted.
/// </para>
/// </remarks>
internal sealed class DuplicateDetector(PgContext pg, ObjectLockTable locks)
{
    /// <summary>
    /// Records in <see cref="WaitingOp.Admission"/> whether the operation is a duplicate, is accepted for execution, or
    /// is in doubt, which means that the log may have dropped its record. An operation that is still waiting when the
    /// PG starts a new interval is checked again, because the log may have changed.
    /// </summary>
    /// <returns>
    /// False if the client must resend it, because it would overtake a write. True for all three verdicts.
    /// </returns>
    public bool TryAdmit(WaitingOp op, ObjectId id)
    {
        if (op.IsWrite && pg.Log.TryFindRequest(op.Id, out DupEntry original))
        {
            op.MarkAsDuplicate(original);
            return true;
        }

        // A log entry that an earlier check found may have been rolled back or dropped since. Admission is kept,
        // because an accepted request stays accepted however long it waits.
        op.Duplicate = null;
        if (op.Admission == Admission.Accepted)
        {
            return true;
        }

        if (op.IsWrite && IsInDoubt(op))
        {
            op.Admission = Admission.InDoubt;
            return true;
        }

        // The order is checked only on arrival. An operation that is checked again already has its place in the order.
        bool isFirstCheck = op.Admission == Admission.Unchecked;
        if (isFirstCheck && !IsPredecessorAccepted(op, id))
        {
            return false;
        }

        op.Admission = Admission.Accepted;
        return true;
    }

    private bool IsInDoubt(WaitingOp op)
    {
        // The horizon covers a request only if it was executed after its position.
        Eversion position = op.Op.Position;
        bool isFromFuture = position > pg.Position;
        return isFromFuture || pg.Log.Floors.Covers(op.Id, position);
    }

    private bool IsPredecessorAccepted(WaitingOp op, ObjectId id)
    {
        if (op.Op.Predecessor == 0)
        {
            return true;
        }

        RequestId predecessor = op.Id with { Sequence = op.Op.Predecessor };
        if (pg.Log.TryFindRequest(predecessor, out DupEntry logged))
        {
            bool wasRefused = logged.Status is OpStatus.Expired or OpStatus.OutcomeUnknown;
            return !wasRefused;
        }

        return locks.HasAcceptedRequest(id, predecessor);
    }
}

using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Ops;
using Cairn.Pg.Recovery;

namespace Cairn.Pg.Clients;

/// <summary>Reads the data that operations need from disk, and handles read errors on the local copy.</summary>
internal sealed class ObjectDataFetcher(PgContext pg, RecoveryScheduler recovery)
{
    /// <summary>Reads the extents that an execution of the operation has requested.</summary>
    /// <param name="callback">Receives the error, or null if there is none, and the data.</param>
    public void Fetch(WaitingOp op, ObjectId id, OpOutcome outcome, Action<string?, FetchedData> callback)
    {
        ObjectId source = outcome.RequiredObject ?? id;
        ObjectStat? before = outcome.Before;
        pg.Backend.Read(op, source, outcome.RequiredExtents, (error, extents) =>
            callback(error, new FetchedData(before, extents))
        );
    }

    /// <summary>Requeues an operation whose data could not be read, if it may succeed later.</summary>
    /// <returns>False if no intact replica exists, so that the operation must fail.</returns>
    public bool TryRequeueAfterError(WaitingOp op, ObjectId id, ObjectLockState lockState, string error)
    {
        // No other replica is known to be up to date until the writes in flight have been committed.
        if (lockState.WritesInFlight > 0)
        {
            op.NeedsQuiesce = true;
            ObjectLockTable.RequeueAtFront(op, lockState);
            return true;
        }

        // The unreadable local copy is marked as missing, so that it is recovered from another replica.
        pg.LogEvent(PgEventLevel.Error, $"cannot read {id}: {error}");
        if (!recovery.TryRepairLocalCopy(id))
        {
            return false;
        }

        ObjectLockTable.RequeueAtFront(op, lockState);
        return true;
    }
}

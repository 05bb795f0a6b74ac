using Cairn.Maps;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Gates;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Ops;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>
/// Executes an operation that changes its object. The operation is recognised as a resend, is refused, or becomes a log entry and a
/// transaction for every copy.
/// </summary>
internal sealed class ClientWrites(
    PgContext pg,
    Replication replication,
    OpCounts counts,
    OpExecutor executor,
    ObjectGates gates,
    OpReplies replies,
    ObjectReads reads)
{
    /// <returns>False if it must wait.</returns>
    public bool TryWrite(WaitingOp op, ObjectId id, ObjectGate gate, FetchedData? fetched)
    {
        if (op.Done is { } before || pg.Log.TryFindRequest(op.Id, out before))
        {
            replies.Again(op, before);
            return true;
        }

        if (op.InDoubtSinceMs is not null)
        {
            Refuse(
                op, id, gate, OpStatus.OutcomeUnknown,
                "sent again after more others than its PG remembers; it won't be changed from now on");
            return true;
        }

        if (ClientGate.Refusal(pg.Map, op.By, op.Op) is { } forbidden)
        {
            Refuse(op, id, gate, forbidden.Status, forbidden.Message);
            return true;
        }

        if (RefusalWhenFull(op.Op) is { } full)
        {
            Refuse(op, id, gate, full, "no space left for writes; removing objects still works");
            return true;
        }

        Eversion version = replication.NextVersion;
        var changes = new StoreTransaction();
        SnapshotSet snapshots = pg.Map.SnapshotsOf(id.Pool, id.Namespace);
        if (op.Op.Steps is [RestoreOp restore] && !snapshots.Contains(restore.Snapshot))
        {
            Refuse(op, id, gate, OpStatus.NoSuchSnapshot, $"there is no snapshot {restore.Snapshot}");
            return true;
        }

        OpOutcome outcome = executor.Execute(id, op.Op.Steps, version, pg.Now.UnixMs, changes, fetched, snapshots.Newest);
        if (outcome.NeedsData)
        {
            gate.Exclusive = op;
            reads.Fetch(id, outcome, (error, data) => OnFetched(op, id, gate, error, data));
            return true;
        }

        Submit(op, id, gate, outcome, version, changes);
        return true;
    }

    private void Submit(WaitingOp op, ObjectId id, ObjectGate gate, OpOutcome outcome, Eversion version, StoreTransaction changes)
    {
        var reply = new OsdOpReply(op.Op.Id, outcome.Status, outcome.Version, outcome.Results, outcome.Message)
        {
            SnapshotEpoch = replies.SnapshotEpochFor(op.Op),
        };
        LogEntryKind kind = !outcome.Mutated ? LogEntryKind.Noop : outcome.LeavesNothing ? LogEntryKind.Delete : LogEntryKind.Modify;
        var entry = new LogEntry(kind, id, version, outcome.Prior, op.Id, pg.Now.UnixMs, outcome.Status)
        {
            Changes = kind == LogEntryKind.Modify ? ObjectChanges.Of(changes) : ObjectChanges.All,
        };
        DataRange written = kind == LogEntryKind.Modify ? OpRange.WithGrowth(op.Range, outcome.Before) : DataRange.Everything;
        gates.NoteWrite(gate, written, outcome.Before?.Version ?? Eversion.Zero);
        InFlightWrite write = replication.Submit(
            entry, changes,
            (outcome.After is null ? 0 : 1) - (outcome.Before is null ? 0 : 1),
            (long)(outcome.After?.Size ?? 0) - (long)(outcome.Before?.Size ?? 0));
        write.Replies.Add((op.ConnectionToken, outcome is { Mutated: true, After: null } ? reply with { Version = version } : reply));
        write.Ops.Add(op);
        counts.CountWrite(changes.DataBytes);
    }

    /// <summary>
    /// Nothing is changed, and that is logged: a copy of the request that is still on its way must not be carried out later.
    /// </summary>
    private void Refuse(WaitingOp op, ObjectId id, ObjectGate gate, OpStatus status, string message) =>
        Submit(op, id, gate, OpOutcome.Refused(status, message), replication.NextVersion, new StoreTransaction());

    private void OnFetched(WaitingOp op, ObjectId id, ObjectGate gate, string? error, FetchedData fetched)
    {
        gate.Exclusive = null;
        if (error is null)
        {
            if (!TryWrite(op, id, gate, fetched))
            {
                ObjectGates.PutFirst(op, gate);
            }
        }
        else if (gate.WritesInFlight > 0)
        {
            op.NeedsQuiet = true;
            ObjectGates.PutFirst(op, gate);
        }
        else if (reads.TryReplace(id, error))
        {
            ObjectGates.PutFirst(op, gate);
        }
        else
        {
            Refuse(op, id, gate, OpStatus.IoError, $"no good copy of {id}: {error}");
        }

        gates.Drain(id, gate);
    }

    /// <returns>The status to refuse the write with, or null if lack of space does not prevent it.</returns>
    public OpStatus? RefusalWhenFull(OsdOp op)
    {
        bool poolFull = pg.Pool.Flags.HasFlag(PoolFlags.Full);
        bool isCopyFull = pg.Room == StoreRoom.Full || replication.IsReplicaFull;
        if ((!poolFull && !isCopyFull && !pg.Map.Flags.HasFlag(OsdMapFlags.Full))
            || op.Steps.All(static s => (s.Traits & (StepTraits.FreesSpace | StepTraits.MakesRoom)) != 0 || !s.IsWrite))
        {
            return null;
        }

        return poolFull && (pg.Pool.QuotaMaxBytes > 0 || pg.Pool.QuotaMaxObjects > 0) ? OpStatus.QuotaExceeded : OpStatus.NoSpace;
    }
}

using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Gates;
using Cairn.Pg.Leases;
using Cairn.Pg.Ops;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>Executes operations that change nothing, while the read lease lasts: reads of an object, and listings of the PG.</summary>
internal sealed class ClientReads(
    PgContext pg,
    ReadLease lease,
    Replication replication,
    OpCounts counts,
    OpExecutor executor,
    ObjectGates gates,
    OpReplies replies,
    ObjectReads reads)
{
    private readonly List<ObjectId> _waitingForLease = [];
    private readonly List<WaitingOp> _listingsWaiting = [];
    private readonly List<WaitingOp> _reading = [];

    /// <summary>A transaction that stays empty, because reads change nothing.</summary>
    private readonly StoreTransaction _nothing = new();

    public bool AreAnyWaiting => _waitingForLease.Count + _listingsWaiting.Count > 0;

    /// <returns>False if it must wait.</returns>
    public bool TryRead(WaitingOp op, ObjectId id, ObjectGate gate, FetchedData? fetched)
    {
        if (replies.TryRefuse(op))
        {
            return true;
        }

        if (fetched is null && !HasLease(id))
        {
            return false;
        }

        if (RefusalOfSnapshots(op.Op) is { } refusal)
        {
            replies.Send(op, OpStatus.NoSuchSnapshot, Eversion.Zero, [], refusal);
            return true;
        }

        // Find the state that the snapshot shows. If the object has not changed since the snapshot, that is the current state.
        ObjectId asked = op.Op.Object!;
        ObjectId target = asked.Snapshot == ObjectId.Head ? id : ObjectStates.Find(pg.Catalog, pg.Id, id, asked.Snapshot)?.Id ?? asked;
        OpOutcome outcome = executor.Execute(target, op.Op.Steps, Eversion.Zero, 0, _nothing, fetched);
        if (outcome.NeedsData)
        {
            gate.BeginRead(op.Range);
            _reading.Add(op);
            uint copy = gate.CopiesLost;
            reads.Fetch(target, outcome, (error, data) => OnFetched(op, id, gate, copy, error, data));
        }
        else
        {
            counts.CountRead(outcome.Results);
            replies.Send(op, outcome.Status, gate.CommittedVersion(outcome.Version), outcome.Results, outcome.Message);
        }

        return true;
    }

    /// <summary>
    /// The PG's objects, a page at a time. Changes that are under way come first, since they might yet be undone: who has taken a
    /// namespace over knows by the answer that nothing of its former writer is still to come.
    /// </summary>
    public void List(WaitingOp op)
    {
        if (replies.TryRefuse(op))
        {
            return;
        }

        lease.Want();
        Eversion before = op.Follows ??= pg.Log.Head;
        if (!lease.IsReadable || (replication.InFlightCount > 0 && replication.Committed < before))
        {
            _listingsWaiting.Add(op);
            return;
        }

        if (RefusalOfSnapshots(op.Op) is { } refusal)
        {
            replies.Send(op, OpStatus.NoSuchSnapshot, Eversion.Zero, [], refusal);
            return;
        }

        StepResult[] results =
        [
            .. op.Op.Steps.Select(step => step is FindObjectsOp find
                ? ObjectLister.Find(pg.Catalog, pg.Id, find, pg.Missing.Contains)
                : ObjectLister.List(pg.Catalog, pg.Id, step, pg.Options.Limits, pg.Missing.Items.Select(static m => m.Object))),
        ];
        replies.Send(op, OpStatus.Ok, pg.Log.Head, results, "");
    }

    public void OnReadable()
    {
        ObjectId[] ids = [.. _waitingForLease];
        _waitingForLease.Clear();
        Array.ForEach(ids, gates.OnFree);
        ListWaiting();
    }

    public void OnCommitted()
    {
        if (_listingsWaiting.Count > 0)
        {
            ListWaiting();
        }
    }

    public void RefuseForbidden() => _listingsWaiting.RemoveAll(replies.TryRefuse);

    public void ForgetLeaseWaits() => _waitingForLease.Clear();

    public IReadOnlyList<WaitingOp> TakeUnderWay() => Take(_reading);

    public IReadOnlyList<WaitingOp> TakeListings() => Take(_listingsWaiting);

    private void OnFetched(WaitingOp op, ObjectId id, ObjectGate gate, uint copy, string? error, FetchedData fetched)
    {
        gate.EndRead(op.Range);
        _reading.Remove(op);
        if (copy != gate.CopiesLost)
        {
            ObjectGates.PutFirst(op, gate); // Retry with the good copy that replaces the local one.
        }
        else if (error is not null && RefusalOfSnapshots(op.Op) is { } gone)
        {
            replies.Send(op, OpStatus.NoSuchSnapshot, Eversion.Zero, [], gone); // The snapshot and its data were removed.
        }
        else if (error is not null && gate.WritesInFlight > 0)
        {
            op.NeedsQuiet = true;
            ObjectGates.PutFirst(op, gate);
        }
        else if (error is null ? !TryRead(op, id, gate, fetched with { IsHeld = true }) : reads.TryReplace(id, error))
        {
            ObjectGates.PutFirst(op, gate);
        }
        else if (error is not null)
        {
            replies.Send(op, OpStatus.IoError, Eversion.Zero, [], $"no good copy of {id}: {error}");
        }

        gates.Drain(id, gate);
    }

    /// <returns>The reason to refuse the operation if it names a snapshot that no longer exists; otherwise null.</returns>
    private string? RefusalOfSnapshots(OsdOp op)
    {
        ulong at = op.Object?.Snapshot ?? ObjectId.Head;
        for (int i = 0; i < op.Steps.Count; i++)
        {
            (string? ns, ulong snapshot, ulong since) = op.Steps[i] switch
            {
                ListObjectsOp list => (list.Namespace, list.Snapshot, 0ul),
                FindObjectsOp find => ((string?)find.Namespace, find.Snapshot, 0ul),
                ListChangedOp list => (list.Namespace, list.Snapshot, list.Since),
                MapChangesOp map => (op.Object!.Namespace, at, map.Since),
                _ => (op.Object?.Namespace, at, 0ul),
            };
            if (snapshot == ObjectId.Head && since == 0)
            {
                continue;
            }

            SnapshotSet live = pg.Map.SnapshotsOf(op.Pg.Pool, ns!);
            if (!(snapshot == ObjectId.Head || live.Contains(snapshot)) || !(since == 0 || live.Contains(since)))
            {
                return $"namespace '{ns}' has no snapshot {(snapshot == ObjectId.Head || live.Contains(snapshot) ? since : snapshot)}";
            }
        }

        return null;
    }

    private void ListWaiting()
    {
        WaitingOp[] listings = [.. _listingsWaiting];
        _listingsWaiting.Clear();
        Array.ForEach(listings, List);
    }

    private bool HasLease(ObjectId id)
    {
        lease.Want();
        if (lease.IsReadable)
        {
            return true;
        }

        _waitingForLease.Add(id);
        return false;
    }

    private static WaitingOp[] Take(List<WaitingOp> from)
    {
        WaitingOp[] taken = [.. from];
        from.Clear();
        return taken;
    }
}

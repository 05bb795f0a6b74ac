using Cairn.Maps.Leases;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Leases;
using Cairn.Pg.Locking;
using Cairn.Pg.Ops;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>Executes read-only operations while the read lease is valid: object reads and PG listings.</summary>
internal sealed class ClientReadHandler(
    PgContext pg,
    ReadLease lease,
    WriteReplicator writeReplicator,
    ClientIoCounters counters,
    OpExecutor executor,
    ObjectLockTable locks,
    OpReplySender replies,
    ObjectDataFetcher fetcher,
    WatchNotifier watches
)
{
    private readonly List<ObjectId> _waitingForLease = [];
    private readonly List<WaitingOp> _listingsWaiting = [];
    private readonly List<WaitingOp> _inProgress = [];

    /// <summary>A transaction that stays empty, because reads change nothing.</summary>
    [Borrows(Until.InputEnds)]
    private readonly StoreTransaction _emptyTransaction = new();

    public bool HasWaitingOps => _waitingForLease.Count + _listingsWaiting.Count > 0;

    /// <returns>False if the operation must wait.</returns>
    [Borrows(Until.RequestEnds)]
    public bool TryRead(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        if (replies.TryReject(op))
        {
            return true;
        }

        if (fetched is null && !CheckLeaseOrEnqueue(id))
        {
            return false;
        }

        if (ValidateSnapshots(op.Op) is { } refusal)
        {
            replies.Send(op, OpStatus.NoSuchSnapshot, Eversion.Zero, [], refusal);
            return true;
        }

        // Find the clone that serves the snapshot. If the object has not changed since the snapshot, that is the head.
        ObjectId requested = op.Op.Object!;
        ObjectId target =
            requested.Snapshot == ObjectId.Head
                ? id
                : ObjectCloneQuery.FindAtSnapshot(pg.Catalog, pg.Id, id, requested.Snapshot)?.Id ?? requested;
        pg.Backend.BeginExecution(op, id);
        OpOutcome outcome = executor.Execute(
            target,
            op.Op.Steps,
            Eversion.Zero,
            0,
            _emptyTransaction,
            fetched,
            caller: op.Caller
        );
        if (pg.Backend.NeedsGather(op, outcome, _emptyTransaction))
        {
            uint failuresBeforeRead = BeginRead(op, lockState);
            pg.Backend.Gather(op, error => OnFetched(op, id, lockState, failuresBeforeRead, error, fetched));
        }
        else if (outcome.NeedsData)
        {
            uint failuresBeforeRead = BeginRead(op, lockState);
            fetcher.Fetch(op, target, outcome, (error, data) =>
                OnFetched(op, id, lockState, failuresBeforeRead, error, data)
            );
        }
        else if (outcome.Status == OpStatus.Ok && op.Op.Steps[0] is PollWatchOp poll)
        {
            watches.OnPoll(op, id, poll);
        }
        else if (outcome.Status == OpStatus.Ok && op.Op.Steps[0] is NotifyOp notify)
        {
            watches.OnNotify(op, id, notify, LeaseList.Parser.ParseFrom(outcome.Results[0].Data.Span));
        }
        else
        {
            counters.RecordRead(outcome.Results);
            replies.Send(
                op,
                outcome.Status,
                lockState.GetCommittedVersion(outcome.Version),
                outcome.Results,
                outcome.Message
            );
        }

        return true;
    }

    /// <summary>
    /// Lists one page of the PG's objects. Waits for in-flight writes first, because they might still be rolled back. A
    /// client that has taken over a namespace relies on the reply to know that no writes of the previous writer are
    /// pending.
    /// </summary>
    public void ListObjects(WaitingOp op)
    {
        if (replies.TryReject(op))
        {
            return;
        }

        lease.RenewIfNeeded();
        Eversion before = op.LogHeadAtArrival ??= pg.Log.Head;
        if (!lease.IsReadable || (writeReplicator.InFlightCount > 0 && writeReplicator.Committed < before))
        {
            _listingsWaiting.Add(op);
            return;
        }

        if (ValidateSnapshots(op.Op) is { } refusal)
        {
            replies.Send(op, OpStatus.NoSuchSnapshot, Eversion.Zero, [], refusal);
            return;
        }

        StepResult[] results =
        [
            .. op.Op.Steps.Select(step =>
                step is FindObjectsOp find
                    ? ObjectLister.GetExistenceBitmap(pg.Catalog, pg.Id, find, pg.Missing.Contains)
                : step is ListIntentsOp intents ? ObjectLister.ListIntents(pg.Catalog, pg.Id, intents)
                : ObjectLister.List(
                    pg.Catalog,
                    pg.Id,
                    step,
                    pg.Options.Limits,
                    pg.Missing.Items.Select(static m => m.Object)
                )
            ),
        ];
        replies.Send(op, OpStatus.Ok, pg.Log.Head, results, "");
    }

    public void OnReadable()
    {
        ObjectId[] ids = [.. _waitingForLease];
        _waitingForLease.Clear();
        Array.ForEach(ids, locks.RetryWaiting);
        RetryPendingListOps();
    }

    public void OnCommitted()
    {
        if (_listingsWaiting.Count > 0)
        {
            RetryPendingListOps();
        }
    }

    public void RejectUnauthorized() => _listingsWaiting.RemoveAll(replies.TryReject);

    public void ClearLeaseWaiters() => _waitingForLease.Clear();

    public IReadOnlyList<WaitingOp> TakeInProgressReads() => TakeAll(_inProgress);

    public IReadOnlyList<WaitingOp> TakePendingListOps() => TakeAll(_listingsWaiting);

    /// <returns>The current <see cref="ObjectLockState.LocalCopyFailures"/>.</returns>
    private uint BeginRead(WaitingOp op, ObjectLockState lockState)
    {
        lockState.BeginRead(op.Range);
        _inProgress.Add(op);
        return lockState.LocalCopyFailures;
    }

    private void OnFetched(
        WaitingOp op,
        ObjectId id,
        ObjectLockState lockState,
        uint failuresBeforeRead,
        string? error,
        FetchedData? fetched
    )
    {
        lockState.EndRead(op.Range);
        _inProgress.Remove(op);
        if (failuresBeforeRead != lockState.LocalCopyFailures)
        {
            ObjectLockTable.RequeueAtFront(op, lockState); // Retry with the good copy that replaces the local one.
        }
        else if (error is not null && ValidateSnapshots(op.Op) is { } snapshotError)
        {
            // The snapshot and its data were removed.
            replies.Send(op, OpStatus.NoSuchSnapshot, Eversion.Zero, [], snapshotError);
        }
        else if (error is not null && lockState.WritesInFlight > 0)
        {
            op.NeedsQuiesce = true;
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
        else if (
            error is not null
                ? fetcher.TryRepair(id, error)
                : !TryRead(op, id, lockState, fetched is null ? null : fetched with { IsRangeLocked = true })
        )
        {
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
        else if (error is not null)
        {
            replies.Send(op, OpStatus.IoError, Eversion.Zero, [], $"no readable replica of {id}: {error}");
        }

        locks.Drain(id, lockState);
    }

    /// <returns>An error message if the operation refers to a snapshot that no longer exists; otherwise null.</returns>
    private string? ValidateSnapshots(OsdOp op)
    {
        ulong at = op.Object?.Snapshot ?? ObjectId.Head;
        for (int i = 0; i < op.Steps.Count; i++)
        {
            (string? ns, ulong snapshot, ulong since) = op.Steps[i] switch
            {
                ListObjectsOp list => (list.Namespace, list.Snapshot, 0ul),
                FindObjectsOp find => ((string?)find.Namespace, find.Snapshot, 0ul),
                ListChangedObjectsOp list => (list.Namespace, list.Snapshot, list.Since),
                ListChangedExtentsOp map => (op.Object!.Namespace, at, map.Since),
                _ => (op.Object?.Namespace, at, 0ul),
            };
            if (snapshot == ObjectId.Head && since == 0)
            {
                continue;
            }

            SnapshotSet live = pg.Map.GetSnapshots(op.Pg.Pool, ns!);
            if (!(snapshot == ObjectId.Head || live.Contains(snapshot)) || !(since == 0 || live.Contains(since)))
            {
                return $"snapshot {(snapshot == ObjectId.Head || live.Contains(snapshot) ? since : snapshot)} does not exist in "
                    + $"namespace '{ns}'";
            }
        }

        return null;
    }

    private void RetryPendingListOps()
    {
        WaitingOp[] listings = [.. _listingsWaiting];
        _listingsWaiting.Clear();
        Array.ForEach(listings, ListObjects);
    }

    private bool CheckLeaseOrEnqueue(ObjectId id)
    {
        lease.RenewIfNeeded();
        if (lease.IsReadable)
        {
            return true;
        }

        _waitingForLease.Add(id);
        return false;
    }

    private static WaitingOp[] TakeAll(List<WaitingOp> from)
    {
        WaitingOp[] taken = [.. from];
        from.Clear();
        return taken;
    }
}

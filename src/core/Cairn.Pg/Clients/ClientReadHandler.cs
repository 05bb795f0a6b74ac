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

    /// <summary>The reads that are waiting for data from the store or from other OSDs.</summary>
    private readonly List<WaitingOp> _inProgress = [];

    /// <summary>A transaction that stays empty, because reads change nothing.</summary>
    [Borrows(Until.InputEnds)]
    private readonly StoreTransaction _emptyTransaction = new();

    public bool HasWaitingOps => _waitingForLease.Count + _listingsWaiting.Count > 0;

    /// <summary>
    /// Executes a read of an object. If the read needs data, it is executed again when that data has arrived.
    /// </summary>
    /// <param name="fetched">The data that a previous execution requested, or null.</param>
    /// <returns>
    /// False if the operation must stay in its object's queue until the read lease is valid. True if it has been
    /// answered, even with a rejection, or is now running.
    /// </returns>
    public bool TryRead(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        if (replies.TryReject(op))
        {
            return true;
        }

        // The read lease guarantees that no other OSD has taken over as primary and accepted newer writes. A read that
        // returns here with its fetched data already passed this check when it started.
        bool isFirstExecution = fetched is null;
        if (isFirstExecution)
        {
            lease.RenewIfNeeded();
            if (!lease.IsReadable)
            {
                _waitingForLease.Add(id);
                return false;
            }
        }

        if (TryRejectMissingSnapshot(op))
        {
            return true;
        }

        ExecuteOrFetch(op, id, lockState, fetched);
        return true;
    }

    /// <summary>
    /// Executes a read and completes it, or starts to fetch the data that the execution lacks. When that data arrives,
    /// <c>OnFetched</c> has the read executed again.
    /// </summary>
    [Borrows(Until.RequestEnds)]
    private void ExecuteOrFetch(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        ObjectId target = FindObjectToRead(op.Op.Object!, id);
        OpOutcome outcome = Execute(op, id, target, fetched);
        if (pg.Backend.NeedsGather(op, outcome, _emptyTransaction))
        {
            // An erasure-coded pool needs more from other shards. The backend keeps what it gathers, so fetched is
            // unchanged. The failure count lets OnFetched detect that the local copy was found corrupt in the meantime.
            uint copyFailuresAtStart = BeginRead(op, lockState);
            pg.Backend.Gather(op, error => OnFetched(op, id, lockState, copyFailuresAtStart, error, fetched));
        }
        else if (outcome.NeedsData)
        {
            // The execution has only determined which of the object's data must be read.
            uint copyFailuresAtStart = BeginRead(op, lockState);
            fetcher.Fetch(op, target, outcome, (error, data) =>
                OnFetched(op, id, lockState, copyFailuresAtStart, error, data)
            );
        }
        else
        {
            CompleteRead(op, id, lockState, outcome);
        }
    }

    /// <summary>
    /// Lists one page of the PG's objects, after waiting for earlier writes, which might still be rolled back. The
    /// reply thus also proves to a client that has taken over a namespace that its previous writer has no writes
    /// pending.
    /// </summary>
    public void ListObjects(WaitingOp op)
    {
        if (replies.TryReject(op))
        {
            return;
        }

        // The read lease guarantees that no other OSD has taken over as primary and accepted newer writes.
        lease.RenewIfNeeded();

        // A waiting listing is retried through this method. It keeps the log position of its first attempt, so that
        // later writes cannot delay it forever.
        op.LogHeadAtArrival ??= pg.Log.Head;
        if (!lease.IsReadable || HasUncommittedWritesUpTo(op.LogHeadAtArrival.Value))
        {
            _listingsWaiting.Add(op);
            return;
        }

        if (TryRejectMissingSnapshot(op))
        {
            return;
        }

        StepResult[] results = [.. op.Op.Steps.Select(ExecuteListingStep)];
        replies.Send(op, OpStatus.Ok, pg.Log.Head, results, message: "");
    }

    /// <summary>Retries the reads and listings that were waiting for the read lease.</summary>
    public void OnReadable()
    {
        ObjectId[] ids = TakeAll(_waitingForLease);
        foreach (ObjectId id in ids)
        {
            locks.RetryWaiting(id);
        }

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

    /// <summary>Executes the operation's steps on the head or on one of its clones.</summary>
    private OpOutcome Execute(WaitingOp op, ObjectId head, ObjectId target, FetchedData? fetched)
    {
        IObjectCatalog extentCatalog = pg.Backend.BeginExecution(op, head);

        // A read changes nothing, so it needs neither a new version nor a modification time.
        return executor.Execute(
            target,
            op.Op.Steps,
            version: Eversion.Zero,
            nowUnixMs: 0,
            _emptyTransaction,
            fetched,
            caller: op.Caller,
            extentCatalog: extentCatalog
        );
    }

    /// <summary>
    /// Finds the clone that serves the requested snapshot. If the object has not changed since the snapshot, that is
    /// the head.
    /// </summary>
    /// <returns>The requested ID if the object did not exist in the snapshot.</returns>
    private ObjectId FindObjectToRead(ObjectId requested, ObjectId head)
    {
        if (requested.Snapshot == ObjectId.Head)
        {
            return head;
        }

        var clone = ObjectCloneQuery.FindAtSnapshot(pg.Catalog, pg.Id, head, requested.Snapshot);
        return clone?.Id ?? requested;
    }

    /// <summary>
    /// Replies to an executed read. A poll or notification is passed to the notifier, which replies later.
    /// </summary>
    private void CompleteRead(WaitingOp op, ObjectId id, ObjectLockState lockState, OpOutcome outcome)
    {
        bool hasSucceeded = outcome.Status == OpStatus.Ok;
        if (hasSucceeded && op.Op.Steps[0] is PollWatchOp poll)
        {
            watches.OnPoll(op, id, poll);
            return;
        }

        if (hasSucceeded && op.Op.Steps[0] is NotifyOp notify)
        {
            LeaseList liveLeases = LeaseList.Parser.ParseFrom(outcome.Results[0].Data.Span);
            watches.OnNotify(op, id, notify, liveLeases);
            return;
        }

        counters.RecordRead(outcome.Results);
        Eversion version = lockState.GetCommittedVersion(outcome.Version);
        replies.Send(op, outcome.Status, version, outcome.Results, outcome.Message);
    }

    private bool HasUncommittedWritesUpTo(Eversion version) =>
        writeReplicator.InFlightCount > 0 && writeReplicator.Committed < version;

    private StepResult ExecuteListingStep(ObjectOp step)
    {
        switch (step)
        {
            case FindObjectsOp find:
                return ObjectLister.GetExistenceBitmap(pg.Catalog, pg.Id, find, pg.Missing.Contains);
            case ListIntentsOp intents:
                return ObjectLister.ListIntents(pg.Catalog, pg.Id, intents);
            case ListUsageOp usage:
                return ListUsageOp.CreateResult(ListUsage(usage.Query));
            default:
                IEnumerable<ObjectId> missing = pg.Missing.Items.Select(static item => item.Object);
                return ObjectLister.List(pg.Catalog, pg.Id, step, pg.Options.Limits, missing);
        }
    }

    /// <returns>Null if the store is still counting the PG, or its objects are not up to date.</returns>
    private List<UsageEntry>? ListUsage(UsageQuery query)
    {
        bool lacksObjects = pg.Missing.Items.Any(item => query.Covers(item.Object.Namespace));
        if (lacksObjects || pg.BuildInfo().IsIncomplete)
        {
            return null;
        }

        // The other shards of an erasure-coded PG are assumed to hold as many bytes as this one.
        IReadOnlyList<UsageEntry>? local = pg.Catalog.ListUsage(pg.Id, query, ListUsageOp.MaxEntries);
        return local?.Select(entry => entry with { Bytes = entry.Bytes * pg.Backend.DataShards }).ToList();
    }

    /// <summary>Locks the operation's range against writes until its data has arrived.</summary>
    /// <returns>The current <see cref="ObjectLockState.LocalCopyFailures"/>.</returns>
    private uint BeginRead(WaitingOp op, ObjectLockState lockState)
    {
        lockState.BeginRead(op.Range);
        _inProgress.Add(op);
        return lockState.LocalCopyFailures;
    }

    /// <summary>
    /// Continues a read whose fetch has ended, with data or with an error, and then runs the operations that were
    /// waiting for its range.
    /// </summary>
    private void OnFetched(
        WaitingOp op,
        ObjectId id,
        ObjectLockState lockState,
        uint copyFailuresAtStart,
        string? error,
        FetchedData? fetched
    )
    {
        lockState.EndRead(op.Range);
        _inProgress.Remove(op);

        // The counter rises whenever this OSD's copy of the object is found corrupt, after which recovery replaces it.
        bool wasCopyFoundCorruptMeanwhile = copyFailuresAtStart != lockState.LocalCopyFailures;
        if (wasCopyFoundCorruptMeanwhile)
        {
            // The data may come from a partly replaced copy, so the read starts over.
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
        else if (error is not null)
        {
            HandleReadError(op, id, lockState, error);
        }
        else
        {
            ResumeRead(op, id, lockState, fetched);
        }

        // This runs the object's queued operations that can now proceed, including this read if it was requeued.
        locks.Drain(id, lockState);
    }

    private void ResumeRead(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        if (fetched is not null)
        {
            fetched = fetched with { IsRangeLocked = true };
        }

        if (!TryRead(op, id, lockState, fetched))
        {
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
    }

    private void HandleReadError(WaitingOp op, ObjectId id, ObjectLockState lockState, string error)
    {
        // The read may have failed only because the snapshot and its data were removed in the meantime.
        if (TryRejectMissingSnapshot(op))
        {
            return;
        }

        if (!fetcher.TryRequeueAfterError(op, id, lockState, error))
        {
            replies.SendError(op, OpStatus.IoError, $"no readable replica of {id}: {error}");
        }
    }

    /// <summary>Rejects an operation that refers to a snapshot that no longer exists.</summary>
    /// <returns>False if the operation may continue.</returns>
    private bool TryRejectMissingSnapshot(WaitingOp op)
    {
        for (int i = 0; i < op.Op.Steps.Count; i++)
        {
            SnapshotUse use = GetSnapshotUse(op.Op, op.Op.Steps[i]);
            ulong? missing = FindMissingSnapshot(op.Op.Pg.Pool, use);
            if (missing is not null)
            {
                string message = $"snapshot {missing.Value} does not exist in namespace '{use.Namespace}'";
                replies.SendError(op, OpStatus.NoSuchSnapshot, message);
                return true;
            }
        }

        return false;
    }

    private static SnapshotUse GetSnapshotUse(OsdOp op, ObjectOp step)
    {
        ulong objectSnapshot = op.Object?.Snapshot ?? ObjectId.Head;
        return step switch
        {
            ListObjectsOp list => new SnapshotUse(list.Namespace, list.Snapshot),
            FindObjectsOp find => new SnapshotUse(find.Namespace, find.Snapshot),
            ListChangedObjectsOp list => new SnapshotUse(list.Namespace, list.Snapshot, list.Since),
            ListChangedExtentsOp list => new SnapshotUse(op.Object!.Namespace, objectSnapshot, list.Since),
            _ => new SnapshotUse(op.Object?.Namespace, objectSnapshot),
        };
    }

    /// <summary>Finds a snapshot that a step reads or compares with, but that the current map does not have.</summary>
    /// <returns>Null if all snapshots that the step uses exist.</returns>
    private ulong? FindMissingSnapshot(long pool, SnapshotUse use)
    {
        bool readsSnapshot = use.Snapshot != ObjectId.Head;
        bool comparesWithSnapshot = use.Since != 0;
        if (!readsSnapshot && !comparesWithSnapshot)
        {
            return null;
        }

        SnapshotSet existing = pg.Map.GetSnapshots(pool, use.Namespace!);
        if (readsSnapshot && !existing.Contains(use.Snapshot))
        {
            return use.Snapshot;
        }

        if (comparesWithSnapshot && !existing.Contains(use.Since))
        {
            return use.Since;
        }

        return null;
    }

    private void RetryPendingListOps()
    {
        WaitingOp[] listings = TakeAll(_listingsWaiting);
        foreach (WaitingOp listing in listings)
        {
            ListObjects(listing);
        }
    }

    private static T[] TakeAll<T>(List<T> list)
    {
        T[] taken = [.. list];
        list.Clear();
        return taken;
    }

    /// <summary>The snapshots that a step refers to.</summary>
    /// <param name="Namespace">The namespace that the snapshots belong to.</param>
    /// <param name="Snapshot">The snapshot that the step reads, or <see cref="ObjectId.Head"/>.</param>
    /// <param name="Since">The older snapshot that the step compares it with, or 0 if there is none.</param>
    private readonly record struct SnapshotUse(string? Namespace, ulong Snapshot, ulong Since = 0);
}

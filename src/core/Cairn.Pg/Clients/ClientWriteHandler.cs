using Cairn.Common;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Ops;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>
/// Executes operations that modify an object. Each operation is detected as a resend, rejected, or turned into a log
/// entry and a transaction for every replica.
/// </summary>
/// <remarks>
/// The log entry records the request's ID and result, and is stored in the same transaction as the changes. After a
/// crash, a resend therefore finds either both or neither. A request that is too old for the log to decide is rejected.
/// </remarks>
internal sealed class ClientWriteHandler(
    PgContext pg,
    WriteReplicator writeReplicator,
    ClientIoCounters counters,
    OpExecutor executor,
    ObjectLockTable locks,
    OpReplySender replies,
    ObjectDataFetcher fetcher,
    LeaseTable leases,
    WriteSpaceChecker space,
    PauseTracker pauses
)
{
    private static readonly OpError OutcomeUnknownError = new(
        OpStatus.OutcomeUnknown,
        "outcome unknown: the request was resent too late for duplicate detection, so it was not executed again"
    );

    private static readonly OpError ExpiredError = new(
        OpStatus.Expired,
        "the request was not executed, because its sequence number or position is too old for duplicate detection; "
            + "send it again with a new sequence number and the position in this reply"
    );

    private static readonly OpError NoSpaceForParityError = new(
        OpStatus.NoSpace,
        "an OSD is full, and removing part of a stripe needs space for its new parity"
    );

    private static readonly StepResult[] PlainWriteResults = [StepResult.Done];

    /// <summary>
    /// Executes a write. If the write depends on stored data, it locks the entire object, and is executed again when
    /// that data has arrived.
    /// </summary>
    /// <param name="fetched">The data that a previous execution requested, or null.</param>
    /// <returns>Always true: the operation has been answered or is now running, so it leaves the queue.</returns>
    public bool TryWrite(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        // A resent write that is already in the log gets its original result.
        if (TryFindOriginal(op, out DupEntry original))
        {
            replies.ReplyToDuplicate(op, id.HeadId, original);
            return true;
        }

        OpError? rejection = FindRejectionReason(op, id);
        if (rejection is not null)
        {
            Reject(op, id, lockState, rejection);
            return true;
        }

        // The writes to a replicated object are pipelined instead.
        if (!pg.Backend.HasWholeCopies)
        {
            WriteMerger.UpdateFollowers(op, lockState, MayRun);
        }

        ExecuteOrFetch(op, id, lockState, fetched);
        return true;
    }

    /// <summary>Whether a queued write would be executed now, if it were the first in its object's queue.</summary>
    private bool MayRun(WaitingOp op)
    {
        if (pauses.IsPaused(op) || TryFindOriginal(op, out _))
        {
            return false;
        }

        return FindRejectionReason(op, op.Op.Object!.HeadId) is null;
    }

    /// <summary>
    /// Executes a write and submits it, or locks the object and fetches the data that it lacks. When that data arrives,
    /// <c>OnFetched</c> has the write executed again from the start.
    /// </summary>
    [Borrows(Until.RequestEnds)]
    private void ExecuteOrFetch(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        // Each write of a group gets a version of its own, and the object gets that of the last.
        Eversion version = writeReplicator.PeekVersion(op.Followers.Count);
        var changes = new StoreTransaction();
        OpOutcome outcome = Execute(op, id, version, changes, fetched);
        bool needsGather = pg.Backend.NeedsGather(op, outcome, changes);
        OpError? planError = needsGather ? pg.Backend.GetPlanError(op) : null;

        bool hasFailed = outcome.Status != OpStatus.Ok || planError is not null;
        if (hasFailed && op.HasFollowers)
        {
            WriteMerger.Separate(op);
            ExecuteOrFetch(op, id, lockState, fetched);
            return;
        }

        if (planError is not null)
        {
            Reject(op, id, lockState, planError);
            return;
        }

        if (needsGather)
        {
            // In an erasure-coded pool, the write needs more from other shards, or must wait for memory. The backend
            // keeps what it gathers, so fetched is unchanged.
            lockState.Exclusive = op;
            pg.Backend.Gather(op, error => OnFetched(op, id, lockState, error, fetched));
        }
        else if (outcome.NeedsData)
        {
            // The execution has only determined which of the object's data must be read.
            lockState.Exclusive = op;
            fetcher.Fetch(op, id, outcome, (error, data) => OnFetched(op, id, lockState, error, data));
        }
        else
        {
            Submit(op, id, lockState, outcome, version, changes);
        }
    }

    /// <summary>
    /// Executes the operation's steps. If they succeed, their changes are added to the transaction. <c>fetched</c> is
    /// the object data that an earlier execution asked for, or null if none has been fetched.
    /// </summary>
    private OpOutcome Execute(
        WaitingOp op,
        ObjectId id,
        Eversion version,
        StoreTransaction changes,
        FetchedData? fetched
    )
    {
        SnapshotSet snapshots = pg.Map.GetSnapshots(id.Pool, id.Namespace);

        // The backend supplies the catalog that lists which ranges of the object hold data, because in an erasure-coded
        // pool the local store knows only one shard.
        IObjectCatalog extentCatalog = pg.Backend.BeginExecution(op, id);
        return executor.Execute(
            id,
            op.GetStepsWithFollowers(),
            version,
            pg.Now.UnixMs,
            changes,
            fetched,
            snapshots.Newest,
            op.Caller,
            extentCatalog
        );
    }

    /// <returns>True if the operation is a resend of a request that has already been logged.</returns>
    private bool TryFindOriginal(WaitingOp op, out DupEntry original)
    {
        if (op.Duplicate is not null)
        {
            original = op.Duplicate.Value;
            return true;
        }

        return pg.Log.TryFindRequest(op.Id, out original);
    }

    /// <summary>Checks whether a write that is not in the log must be rejected without being executed.</summary>
    /// <returns>Null if the write may be executed.</returns>
    private OpError? FindRejectionReason(WaitingOp op, ObjectId id)
    {
        // A request is not accepted if the log, which drops old records, cannot rule out that it was already applied.
        // If this OSD knows that no copy of it was executed, it has merely expired. Otherwise its outcome is unknown.
        if (op.Admission != Admission.Accepted)
        {
            return op.MayBeExecuted ? OutcomeUnknownError : ExpiredError;
        }

        OsdOpReply? refusal = ClientAuthorizer.Authorize(pg.Map, op.Client, op.Op);
        if (refusal is not null)
        {
            return new OpError(refusal.Status, refusal.Message);
        }

        OpError? spaceError = space.Check(op, id);
        if (spaceError is not null)
        {
            return spaceError;
        }

        if (op.Op.Steps is [RollbackOp rollback])
        {
            SnapshotSet snapshots = pg.Map.GetSnapshots(id.Pool, id.Namespace);
            if (!snapshots.Contains(rollback.Snapshot))
            {
                return new OpError(OpStatus.NoSuchSnapshot, $"snapshot {rollback.Snapshot} does not exist");
            }
        }

        return null;
    }

    /// <summary>Logs and replicates an outcome. The client gets the reply when the write is committed.</summary>
    private void Submit(
        WaitingOp op,
        ObjectId id,
        ObjectLockState lockState,
        OpOutcome outcome,
        Eversion version,
        StoreTransaction changes
    )
    {
        // Encode returns one transaction for each shard of an erasure-coded pool, or null for a replicated pool. With
        // shards, even a write that frees space may have to store new parity.
        StoreTransaction[]? shards = pg.Backend.Encode(op, changes);
        if (space.IsOsdFull && WritesData(shards))
        {
            Reject(op, id, lockState, NoSpaceForParityError);
            return;
        }

        // The log entry records the changed ranges for recovery. The last shard stands in for all shards there, because
        // it holds parity, which changes wherever any other shard does.
        StoreTransaction loggedChanges = shards is null ? changes : shards[^1];
        WaitingOp last = op.HasFollowers ? op.Followers[^1] : op;
        LogEntry entry = CreateLogEntry(last, id, outcome, version, loggedChanges);
        LogEntry[] merged = CreateMergedEntries(op, entry);

        // An object's locks and watches end when it is removed.
        if (outcome.WasRemoved)
        {
            leases.EndAll(id);
        }

        BlockReadsUntilCommit(op, lockState, entry, outcome);

        long objectDelta = CountObjects(outcome.After) - CountObjects(outcome.Before);
        long byteDelta = CountBytes(outcome.After) - CountBytes(outcome.Before);
        InFlightWrite write = writeReplicator.Submit(
            entry,
            changes,
            objectDelta,
            byteDelta,
            shards: shards,
            merged: merged
        );
        if (merged.Length > 0)
        {
            ReplyToGroupOnCommit(op, lockState, write, merged);
            return;
        }

        write.ReplyOnCommit(op, CreateReply(op, outcome, version));
        counters.RecordWrite(changes.DataBytes);
        MarkAsLogged(op, lockState, entry);
    }

    /// <summary>Creates the entries of all writes in a group except the last, whose entry has the changes.</summary>
    private LogEntry[] CreateMergedEntries(WaitingOp first, LogEntry last)
    {
        if (!first.HasFollowers)
        {
            return [];
        }

        var entries = new LogEntry[first.Followers.Count];
        for (int i = 0; i < entries.Length; i++)
        {
            WaitingOp op = i == 0 ? first : first.Followers[i - 1];
            Eversion version = writeReplicator.PeekVersion(i);
            entries[i] = new LogEntry(
                LogEntryKind.Merged,
                last.Object,
                version,
                last.PriorVersion,
                op.Id,
                last.ModifiedUnixMs
            );
        }

        return entries;
    }

    /// <summary>
    /// Takes the followers of a group that has been logged from their queue. Each write gets the reply that it would
    /// have got if they had been executed one at a time.
    /// </summary>
    private void ReplyToGroupOnCommit(
        WaitingOp first,
        ObjectLockState lockState,
        InFlightWrite write,
        LogEntry[] merged
    )
    {
        WaitingOp[] group = [first, .. first.Followers];
        foreach (WaitingOp follower in first.Followers)
        {
            bool wasWaiting = lockState.Waiting.Remove(follower);
            Invariant.Require(wasWaiting, $"the merged write {follower.Id} must be waiting until it is logged");
        }

        for (int i = 0; i < group.Length; i++)
        {
            WaitingOp op = group[i];
            LogEntry entry = i < merged.Length ? merged[i] : write.Entry;
            write.ReplyOnCommit(op, replies.CreateReply(op, OpStatus.Ok, entry.Version, PlainWriteResults));
            counters.RecordWrite(op.Op.Steps[0].PayloadBytes);
            MarkAsLogged(op, lockState, entry);
        }
    }

    /// <summary>Makes reads of the range that a write changes wait until the write is committed.</summary>
    private void BlockReadsUntilCommit(WaitingOp op, ObjectLockState lockState, LogEntry entry, OpOutcome outcome)
    {
        bool isModify = entry.Kind == LogEntryKind.Modify;
        DataRange written = isModify ? OpRange.ExpandForSizeChange(op.Range, outcome.Before) : DataRange.All;
        Eversion priorUserVersion = outcome.Before?.Version ?? Eversion.Zero;
        locks.RecordWrite(lockState, written, priorUserVersion);
    }

    private LogEntry CreateLogEntry(
        WaitingOp op,
        ObjectId id,
        OpOutcome outcome,
        Eversion version,
        StoreTransaction changes
    )
    {
        LogEntryKind kind = GetEntryKind(outcome);
        return new LogEntry(kind, id, version, outcome.Prior, op.Id, pg.Now.UnixMs, outcome.Status)
        {
            Changes = kind == LogEntryKind.Modify ? ObjectChanges.FromTransaction(changes) : ObjectChanges.All,
            Results = LoggedResultCodec.TryEncode(outcome.Results),
        };
    }

    private static bool WritesData(StoreTransaction[]? shards) =>
        shards is not null && shards.Any(static shard => shard.DataBytes > 0);

    private static LogEntryKind GetEntryKind(OpOutcome outcome)
    {
        if (!outcome.Mutated)
        {
            return LogEntryKind.Noop;
        }

        return outcome.IsFullyRemoved ? LogEntryKind.Delete : LogEntryKind.Modify;
    }

    private static long CountObjects(ObjectStat? stat) => stat is null ? 0 : 1;

    private static long CountBytes(ObjectStat? stat) => (long)(stat?.Size ?? 0);

    private OsdOpReply CreateReply(WaitingOp op, OpOutcome outcome, Eversion entryVersion)
    {
        // A removed object has no new version of its own, so the reply has the version of the log entry.
        bool isRemoval = outcome.Mutated && outcome.After is null;
        Eversion version = isRemoval ? entryVersion : outcome.Version;
        return replies.CreateReply(op, outcome.Status, version, outcome.Results, outcome.Message);
    }

    /// <summary>
    /// Marks a request that has just been logged, and marks its waiting copies as duplicates. By the time that they
    /// run, the request may have been trimmed from the log.
    /// </summary>
    private static void MarkAsLogged(WaitingOp op, ObjectLockState lockState, LogEntry entry)
    {
        op.Admission = Admission.Logged;
        if (entry.Status != OpStatus.Expired)
        {
            op.MayBeExecuted = true;
        }

        foreach (WaitingOp waiting in lockState.Waiting)
        {
            if (waiting != op && waiting.Id == op.Id)
            {
                waiting.MarkAsDuplicate(entry.ToDup());
            }
        }
    }

    /// <summary>
    /// Rejects the operation and logs the result, so that a duplicate of the request that is still in transit is not
    /// executed later.
    /// </summary>
    private void Reject(WaitingOp op, ObjectId id, ObjectLockState lockState, OpError error)
    {
        // Any followers stay in the queue, and are checked when it is their turn.
        if (op.HasFollowers)
        {
            WriteMerger.Separate(op);
        }

        OpOutcome outcome = OpOutcome.CreateRejected(error.Status, error.Message);
        Submit(op, id, lockState, outcome, writeReplicator.NextVersion, new StoreTransaction());
    }

    private void OnFetched(WaitingOp op, ObjectId id, ObjectLockState lockState, string? error, FetchedData? fetched)
    {
        lockState.Exclusive = null;

        if (error is null)
        {
            ResumeWrite(op, id, lockState, fetched);
        }
        else if (op.HasFollowers)
        {
            WriteMerger.Separate(op);
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
        else if (!fetcher.TryRequeueAfterError(op, id, lockState, error))
        {
            Reject(op, id, lockState, new OpError(OpStatus.IoError, $"no readable replica of {id}: {error}"));
        }

        locks.Drain(id, lockState);
    }

    private void ResumeWrite(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        // Reading may have revealed a corrupt shard, which must be rebuilt first.
        if (!pg.Backend.HasWholeCopies && !pg.Backend.CanWriteDegraded(id))
        {
            ObjectLockTable.RequeueAtFront(op, lockState);
            return;
        }

        if (!TryWrite(op, id, lockState, fetched))
        {
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
    }
}

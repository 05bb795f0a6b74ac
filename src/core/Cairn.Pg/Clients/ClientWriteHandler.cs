using Cairn.Maps;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Ops;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>
/// Executes operations that modify an object. Each operation is detected as a resend, rejected, or turned into a log
/// entry and a transaction for every replica.
/// </summary>
internal sealed class ClientWriteHandler(
    PgContext pg,
    WriteReplicator writeReplicator,
    ClientIoCounters counters,
    OpExecutor executor,
    ObjectLockTable locks,
    OpReplySender replies,
    ObjectDataFetcher fetcher,
    LeaseTable leases
)
{
    /// <summary>A smaller hole frees no block, and splits an extent, which takes space in the store's index.</summary>
    private const ulong MinReclaimBytes = 4096;

    private bool IsOsdFull => pg.Fullness == StoreFullness.Full || writeReplicator.IsReplicaFull;

    /// <returns>False if the operation must wait.</returns>
    [Borrows(Until.RequestEnds)]
    public bool TryWrite(WaitingOp op, ObjectId id, ObjectLockState lockState, FetchedData? fetched)
    {
        if (op.Duplicate is { } before || pg.Log.TryFindRequest(op.Id, out before))
        {
            replies.ReplyToDuplicate(op, before);
            return true;
        }

        if (op.InDoubtSinceMs is not null)
        {
            Reject(
                op,
                id,
                lockState,
                OpStatus.OutcomeUnknown,
                "outcome unknown: the request was resent too late for duplicate detection, so it was not executed again"
            );
            return true;
        }

        if (ClientAuthorizer.Authorize(pg.Map, op.Client, op.Op) is { } forbidden)
        {
            Reject(op, id, lockState, forbidden.Status, forbidden.Message);
            return true;
        }

        if (GetFullStatus(op, id) is { } full)
        {
            Reject(
                op,
                id,
                lockState,
                full,
                full == OpStatus.QuotaExceeded
                    ? "remove objects or snapshots, or raise quota_max_bytes or quota_max_objects with 'cairn pool set'"
                    : "the cluster, the pool or an OSD is full; deletes are still allowed"
            );
            return true;
        }

        Eversion version = writeReplicator.NextVersion;
        var changes = new StoreTransaction();
        SnapshotSet snapshots = pg.Map.GetSnapshots(id.Pool, id.Namespace);
        if (op.Op.Steps is [RollbackOp restore] && !snapshots.Contains(restore.Snapshot))
        {
            Reject(op, id, lockState, OpStatus.NoSuchSnapshot, $"snapshot {restore.Snapshot} does not exist");
            return true;
        }

        pg.Backend.BeginExecution(op, id);
        OpOutcome outcome = executor.Execute(
            id,
            op.Op.Steps,
            version,
            pg.Now.UnixMs,
            changes,
            fetched,
            snapshots.Newest,
            op.Caller
        );
        if (pg.Backend.NeedsGather(op, outcome, changes))
        {
            lockState.Exclusive = op;
            pg.Backend.Gather(op, error => OnFetched(op, id, lockState, error, fetched));
            return true;
        }

        if (outcome.NeedsData)
        {
            lockState.Exclusive = op;
            fetcher.Fetch(op, id, outcome, (error, data) => OnFetched(op, id, lockState, error, data));
            return true;
        }

        Submit(op, id, lockState, outcome, version, changes);
        return true;
    }

    private void Submit(
        WaitingOp op,
        ObjectId id,
        ObjectLockState lockState,
        OpOutcome outcome,
        Eversion version,
        StoreTransaction changes
    )
    {
        var reply = new OsdOpReply(op.Op.Id, outcome.Status, outcome.Version, outcome.Results, outcome.Message)
        {
            SnapshotEpoch = replies.GetSnapshotEpoch(op.Op),
        };
        LogEntryKind kind =
            !outcome.Mutated ? LogEntryKind.Noop
            : outcome.IsFullyRemoved ? LogEntryKind.Delete
            : LogEntryKind.Modify;

        // The last is a parity shard, which changes wherever another does.
        StoreTransaction[]? shards = pg.Backend.Encode(op, changes);
        if (IsOsdFull && shards?.Any(static s => s.DataBytes > 0) == true)
        {
            Reject(
                op,
                id,
                lockState,
                OpStatus.NoSpace,
                "an OSD is full, and removing part of a stripe needs space for its new parity"
            );
            return;
        }

        var entry = new LogEntry(kind, id, version, outcome.Prior, op.Id, pg.Now.UnixMs, outcome.Status)
        {
            Changes =
                kind == LogEntryKind.Modify ? ObjectChanges.FromTransaction(shards?[^1] ?? changes) : ObjectChanges.All,
            Results = LoggedResultCodec.TryEncode(outcome.Results),
        };
        if (outcome.WasRemoved)
        {
            leases.EndAll(id);
        }

        DataRange written =
            kind == LogEntryKind.Modify ? OpRange.ExpandForSizeChange(op.Range, outcome.Before) : DataRange.All;
        locks.RecordWrite(lockState, written, outcome.Before?.Version ?? Eversion.Zero);
        InFlightWrite write = writeReplicator.Submit(
            entry,
            changes,
            (outcome.After is null ? 0 : 1) - (outcome.Before is null ? 0 : 1),
            (long)(outcome.After?.Size ?? 0) - (long)(outcome.Before?.Size ?? 0),
            shards: shards
        );
        write.Replies.Add(
            (op.ConnectionToken, outcome is { Mutated: true, After: null } ? reply with { Version = version } : reply)
        );
        write.Ops.Add(op);
        counters.RecordWrite(changes.DataBytes);
        foreach (WaitingOp waiting in lockState.Waiting)
        {
            // By the time that a resend gets its turn, the request may have been trimmed from the log.
            if (waiting != op && waiting.Id == op.Id && pg.Log.TryFindRequest(op.Id, out DupEntry done))
            {
                (waiting.Duplicate, waiting.InDoubtSinceMs) = (done, waiting.InDoubtSinceMs ?? pg.NowMs);
            }
        }
    }

    /// <summary>
    /// Rejects the operation and logs the result, so that a duplicate of the request that is still in transit is not
    /// executed later.
    /// </summary>
    private void Reject(WaitingOp op, ObjectId id, ObjectLockState lockState, OpStatus status, string message) =>
        Submit(
            op,
            id,
            lockState,
            OpOutcome.CreateRejected(status, message),
            writeReplicator.NextVersion,
            new StoreTransaction()
        );

    private void OnFetched(WaitingOp op, ObjectId id, ObjectLockState lockState, string? error, FetchedData? fetched)
    {
        lockState.Exclusive = null;
        if (error is null)
        {
            // Reading may have revealed a corrupt shard, which must be rebuilt first.
            if (
                (!pg.Backend.HasWholeCopies && !pg.Backend.CanWriteDegraded(id))
                || !TryWrite(op, id, lockState, fetched)
            )
            {
                ObjectLockTable.RequeueAtFront(op, lockState);
            }
        }
        else if (lockState.WritesInFlight > 0)
        {
            op.NeedsQuiesce = true;
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
        else if (fetcher.TryRepair(id, error))
        {
            ObjectLockTable.RequeueAtFront(op, lockState);
        }
        else
        {
            Reject(op, id, lockState, OpStatus.IoError, $"no readable replica of {id}: {error}");
        }

        locks.Drain(id, lockState);
    }

    /// <returns>
    /// The status to reject the write with, or null if it is not prevented by a full OSD, pool or cluster.
    /// </returns>
    public OpStatus? GetFullStatus(WaitingOp op, ObjectId id)
    {
        // The monitors back up the volume catalog to the pool, and a client must not prevent that by exhausting the
        // quota.
        bool poolFull = pg.Pool.Flags.HasFlag(PoolFlags.Full) && !op.Client.IsMonitor;
        if (
            (!poolFull && !IsOsdFull && !pg.Map.Flags.HasFlag(OsdMapFlags.Full))
            || NeedsNoSpace(op.Op.Steps, id, IsOsdFull)
        )
        {
            return null;
        }

        return poolFull && (pg.Pool.QuotaMaxBytes > 0 || pg.Pool.QuotaMaxObjects > 0)
            ? OpStatus.QuotaExceeded
            : OpStatus.NoSpace;
    }

    /// <summary>
    /// Whether the operation's own conditions prove that it replaces entries with smaller ones. That is how an index,
    /// such as a bucket's, records a deletion and updates its counters.
    /// </summary>
    private static bool ShrinksOmap(IReadOnlyList<ObjectOp> steps)
    {
        HashSet<string> replaced =
        [
            .. steps.Where(static s => s is OmapSetOp or OmapRemoveKeysOp).SelectMany(static s => s.OmapKeys),
        ];
        long freed = steps
            .TakeWhile(static s => !s.IsWrite)
            .OfType<OmapCompareOp>()
            .Where(c => c is { Comparison: Comparison.Equal, Value.IsEmpty: false } && replaced.Remove(c.Key))
            .Sum(static c => c.Key.Length + c.PayloadBytes);
        return steps
                .OfType<OmapSetOp>()
                .SelectMany(static s => s.Values)
                .Sum(static v => (long)v.Key.Length + v.Value.Length) < freed;
    }

    private bool NeedsNoSpace(IReadOnlyList<ObjectOp> steps, ObjectId id, bool isOsdFull) =>
        steps.All(s =>
            !s.IsWrite
            || (s.Traits & (StepTraits.FreesSpace | StepTraits.EnablesReclaim)) != 0
            || IsShrink(s, steps, id, isOsdFull)
            || (s is OmapSetOp or OmapAddOp && ShrinksOmap(steps))
            // An abandoned upload may be what has filled the pool, and its removal begins with the lock on its intent.
            || (
                s is AcquireLeaseOp
                && StripeNamespace.FindIntentParent(id.Namespace) is not null
                && pg.Catalog.TryStat(pg.Id, id, out _)
            )
        );

    /// <summary>Whether the step can only remove data from the object.</summary>
    private bool IsShrink(ObjectOp step, IReadOnlyList<ObjectOp> steps, ObjectId id, bool isOsdFull)
    {
        if (step is not (TruncateOp or ZeroOp or WriteFullOp { Data.IsEmpty: true }))
        {
            return false;
        }

        if (isOsdFull && (pg.Missing.Contains(id) || pg.Replicas.Any(o => pg.Peers[o].Missing?.Contains(id) == true)))
        {
            return false; // The step might wait for a recovery that needs space.
        }

        if (pg.Missing.Contains(id))
        {
            return true; // The size is not known yet. The operation waits for the object, and is then checked again.
        }

        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) || stat.IsWhiteout)
        {
            return step is not WriteFullOp && !steps.Any(static s => s is OmapSetOp); // Nothing may create the object.
        }

        return step switch
        {
            TruncateOp truncate => truncate.Size <= stat.Size,
            ZeroOp zero => !isOsdFull || zero.Length >= MinReclaimBytes || zero.Offset + zero.Length >= stat.Size,
            _ => true,
        };
    }
}

using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Tracks how far the PG's writes are committed, and applies this shard's pending writes up to there. The primary
/// commits a write when all shards have stored it, and reports the committed version in each of its messages.
/// </summary>
/// <remarks>
/// A write is applied and removed from the pending writes in one transaction. If a crash loses that transaction, the
/// write is still pending and is in every log, so it is applied after the next activation.
/// </remarks>
internal sealed class ShardCommitter(PgContext pg, PendingWrites pending)
{
    /// <summary>The newest write that another shard has reported as applied.</summary>
    private Eversion _appliedElsewhere;

    /// <summary>The latest input in which this shard, as the primary, applied writes.</summary>
    private ulong _appliedInInput;

    private long _polledAtMs;

    /// <summary>
    /// The version up to which all shards of this interval have the log. It is null until they have all been activated.
    /// </summary>
    public Eversion? Committed { get; private set; }

    /// <summary>
    /// The commit point of the latest interval that this shard has led, or that another shard has reported.
    /// </summary>
    public CommitPoint? LastCommitPoint { get; set; }

    /// <summary>The newest write that any shard is known to have applied.</summary>
    public Eversion NewestApplied => _appliedElsewhere > pending.LastApplied ? _appliedElsewhere : pending.LastApplied;

    public void EndInterval() => Committed = null;

    /// <summary>Records what another shard reports during peering about applied and committed writes.</summary>
    public void OnNotify(PgNotify notify)
    {
        if (notify.CommittedThrough is null)
        {
            return;
        }

        // In a notify, CommittedThrough is the newest write that the sender has applied.
        if (notify.CommittedThrough.Value > _appliedElsewhere)
        {
            _appliedElsewhere = notify.CommittedThrough.Value;
        }

        if (notify.LastCommitPoint is not null)
        {
            KeepIfLatest(notify.LastCommitPoint.Value);
        }
    }

    /// <summary>Keeps a reported commit point, unless one of the same or a later interval is already known.</summary>
    private void KeepIfLatest(CommitPoint reported)
    {
        if (LastCommitPoint is null || reported.Interval > LastCommitPoint.Value.Interval)
        {
            LastCommitPoint = reported;
        }
    }

    /// <summary>
    /// Applies each pending write whose object has a later write in the merged log. An object is written again only
    /// after its previous write has been committed.
    /// </summary>
    public void OnLogMerged(StoreTransaction transaction, LogMergeResult result)
    {
        foreach (LogEntry entry in result.Added)
        {
            if (entry.ChangesObject)
            {
                pending.Commit(transaction, entry.Object, version =>
                    version < entry.Version && IsKept(version, result)
                );
            }
        }
    }

    /// <summary>Asks the primary for the committed version, if a write has been pending here for a while.</summary>
    public void PollIfIdle()
    {
        long? oldestStoredAtMs = pending.OldestStoredAtMs;
        if (pg.State is not ReplicaActive || oldestStoredAtMs is null)
        {
            return;
        }

        long waitingSinceMs = Math.Max(_polledAtMs, oldestStoredAtMs.Value);
        if (pg.NowMs - waitingSinceMs >= pg.Options.ResendMs)
        {
            _polledAtMs = pg.NowMs;
            pg.Send(pg.Interval.Primary, new CommitPoll { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    /// <summary>Adds the committed writes to the transaction that stores the next write from the primary.</summary>
    public void BeginWrite(StoreTransaction transaction)
    {
        if (Committed is not null)
        {
            pending.Commit(transaction, Committed.Value);
        }
    }

    /// <inheritdoc cref="PoolBackend.TryCommit"/>
    public bool TryCommit(Eversion version)
    {
        Invariant.Require(pg.IsPrimary, $"only the primary of pg {pg.Id} may commit {version}");

        Eversion committed = AdvanceCommitted(version);
        LastCommitPoint = new CommitPoint(pg.Interval.Since, committed);

        StoreTransaction transaction = new();
        bool hasApplied = pending.Commit(transaction, committed);
        if (hasApplied)
        {
            _appliedInInput = pg.InputSerial;
            pg.Durability.Persist(transaction, callback: null);
            pg.WakeAt(pg.NowMs);
        }

        return _appliedInInput != pg.InputSerial;
    }

    /// <summary>
    /// Applies the pending writes (stored here, but not yet made to their objects) that a message shows to be committed
    /// (stored on all shards), so that the message's handler sees them.
    /// </summary>
    /// <returns>
    /// True if the caller must defer the message, because this call has changed the store and the change is readable
    /// only when the PG handles its next event.
    /// </returns>
    public bool ApplyWritesBefore(PgMessage message)
    {
        RecordCommittedVersion(message);

        // A replicated write applies the committed writes in its own transaction, and a lease request does not read any
        // object, so neither needs them to be applied first.
        if (message is RepOp or LeaseRequest)
        {
            return false;
        }

        StoreTransaction transaction = new();
        bool hasApplied = ApplyCommittedWrites(transaction, message);

        // A request to read a particular version also proves that the write of that version is committed.
        hasApplied |= ApplyWriteRequestedBy(transaction, message);
        if (hasApplied)
        {
            pg.Durability.Persist(transaction, callback: null);
        }

        return hasApplied;
    }

    /// <summary>On an active replica, records how far the primary's message reports writes as committed.</summary>
    private void RecordCommittedVersion(PgMessage message)
    {
        if (pg.State is ReplicaActive && message.CommittedThrough is not null)
        {
            AdvanceCommitted(message.CommittedThrough.Value);
        }
    }

    /// <summary>Applies the pending writes up to <see cref="Committed"/>, and discards obsolete ones.</summary>
    /// <returns>Whether any write was applied or discarded.</returns>
    private bool ApplyCommittedWrites(StoreTransaction transaction, PgMessage message)
    {
        if (Committed is null)
        {
            return false;
        }

        // Writes that are older than the log may be kept pending, but only until backfill lists the objects.
        return pending.Commit(transaction, Committed.Value, isScanning: message is BackfillScan);
    }

    /// <summary>Raises the committed version, unless it is already newer, and returns it.</summary>
    private Eversion AdvanceCommitted(Eversion version)
    {
        if (Committed is null || version > Committed.Value)
        {
            Committed = version;
        }

        return Committed.Value;
    }

    /// <summary>
    /// Applies the pending write whose version a read or a pull asks for. A stray, or a backfill target whose log does
    /// not reach back to a write, learns only from such a request that the write is committed.
    /// </summary>
    /// <returns>Whether a write was applied.</returns>
    private bool ApplyWriteRequestedBy(StoreTransaction transaction, PgMessage message)
    {
        if (message is ShardRead read)
        {
            return ApplyRequestedVersion(transaction, read.State.HeadId, read.Version);
        }

        if (message is Pull pull)
        {
            return ApplyRequestedVersion(transaction, pull.Object, pull.Version);
        }

        return false;
    }

    private bool ApplyRequestedVersion(StoreTransaction transaction, ObjectId id, Eversion requested) =>
        pending.Commit(transaction, id, version => version == requested);

    /// <summary>Whether a write is part of the log after a merge.</summary>
    private bool IsKept(Eversion version, LogMergeResult result)
    {
        bool isInCommonLog = version <= result.CommonVersion && pg.Log.Contains(version);
        return isInCommonLog || result.Restored.Contains(version);
    }
}

using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Writes;

/// <summary>
/// Replicates the primary's writes. Each is sent to every replica and submitted locally. Writes are committed in order,
/// once they are durable on every replica.
/// </summary>
/// <remarks>
/// Every replica makes writes durable in order, so its progress is a single version: the newest that it has. A client
/// gets its reply only when the write is committed, so a crash can roll back only writes that were not acknowledged.
/// </remarks>
internal sealed class WriteReplicator(PgContext pg, ObjectLockTable locks, IWriteObserver observer)
{
    /// <summary>A long log is trimmed in steps, so that no single write waits for all of it.</summary>
    private const int MaxTrimBatches = 10;

    /// <summary>
    /// The maximum size of a log that must fit in one message. A replica receives the log in one message, and reports
    /// its own log and missing set in one. Each entry and each missing item is smaller on the wire than the entry is in
    /// memory. A longer message could never be delivered.
    /// </summary>
    private const long MaxLogBytesSent = ObjectLimits.MaxMessageHeaderBytes / 2;

    private readonly Queue<InFlightWrite> _inFlight = [];
    private readonly HashSet<PeerId> _fullReplicas = [];
    private Eversion _durableLocally;
    private Eversion _awaitedVersion;
    private long _resendAtMs;

    /// <summary>
    /// Whether the backend could not commit the durable writes yet, so that the next tick tries again.
    /// </summary>
    private bool _isCommitPostponed;

    /// <summary>The version up to which every write is durable on every replica.</summary>
    public Eversion Committed { get; private set; }

    /// <summary>See <see cref="DeferCleanUntilCommitted"/>.</summary>
    public bool IsAwaitedVersionCommitted => _inFlight.Count == 0 || Committed >= _awaitedVersion;

    /// <summary>
    /// The input that submitted the newest write. The write is visible in the catalog from the next input on.
    /// </summary>
    public ulong LastWriteInput { get; private set; }

    public int InFlightCount => _inFlight.Count;

    /// <summary>The writes in flight that the catalog does not show yet.</summary>
    public IEnumerable<InFlightWrite> Unapplied
    {
        get
        {
            IReadOnlyCollection<Eversion> pending = pg.Backend.PendingVersions;
            return _inFlight.Where(write => pending.Contains(write.Entry.Version));
        }
    }

    /// <summary>Whether any replica has reported that its store is full.</summary>
    public bool IsReplicaFull => _fullReplicas.Count > 0;

    public bool IsFull(PeerId replica) => _fullReplicas.Contains(replica);

    public Eversion NextVersion => PeekVersion(skippedEntries: 0);

    /// <summary>Returns the version that an entry gets if this many others are logged before it.</summary>
    public Eversion PeekVersion(int skippedEntries) =>
        new(pg.Interval.Since, pg.Log.Head.Version + (ulong)skippedEntries + 1);

    public void EndInterval()
    {
        foreach (InFlightWrite write in _inFlight)
        {
            observer.OnInterrupted(write);
        }

        _inFlight.Clear();
        _fullReplicas.Clear();
        _isCommitPostponed = false;
        _durableLocally = default;
        Committed = default;
    }

    /// <summary>
    /// Starts a write on the primary: appends it to the PG's log, sends it to the replicas, and submits it to the local
    /// store. It stays in flight until it is durable on all of them.
    /// </summary>
    /// <param name="changes">The changes to the object, without those to the PG's log and info.</param>
    /// <param name="localChanges">Further changes that only the primary stores, atomically with the write.</param>
    /// <param name="shards">If the shards store different changes, these replace <paramref name="changes"/>.</param>
    /// <param name="merged">The entries of the earlier writes whose changes are part of this one.</param>
    public InFlightWrite Submit(
        LogEntry entry,
        StoreTransaction changes,
        long objectDelta,
        long byteDelta,
        StoreTransaction? localChanges = null,
        StoreTransaction[]? shards = null,
        IReadOnlyList<LogEntry>? merged = null
    )
    {
        merged ??= [];

        // The local object catalog shows this write only from the PG's next event on, so it is marked as stale.
        RequireValidNextWrite(entry, shards, merged.Count);
        MarkCatalogStale();
        UpdateUsage(entry.Object, objectDelta, byteDelta);

        // Trimming the log may drop old records for duplicate detection (dups), which the store must then drop too.
        Eversion previousHead = pg.Log.Head;
        Eversion? newestDroppedDup = TrimCommittedEntries();
        var transaction = new StoreTransaction();
        LogMergedWrites(pg, transaction, merged);
        pg.Log.Append(entry);
        observer.OnLogged(entry.Object);

        RepOp message = CreateRepOp(entry, previousHead, changes, merged);
        InFlightWrite write = SendToReplicas(message, shards);
        write.ObjectDelta = objectDelta;
        write.ByteDelta = byteDelta;

        // The primary stores its own copy or shard in one transaction with the log entry.
        StoreTransaction changesToOwnCopy = shards?[pg.Id.Shard.Value] ?? changes;
        AddLocalChanges(transaction, entry, changesToOwnCopy, localChanges);
        AddLogUpdate(pg, transaction, entry, newestDroppedDup);

        AddInFlight(write);
        pg.Durability.PersistWrite(transaction, entry.Version);
        return write;
    }

    /// <summary>
    /// Records that the PG has written during its current input (event). The catalog shows that from the next one on.
    /// </summary>
    private void MarkCatalogStale() => LastWriteInput = pg.InputSerial;

    /// <summary>Adds a write to the PG's object and byte counts, and to their recount if one is running.</summary>
    private void UpdateUsage(ObjectId id, long objectDelta, long byteDelta)
    {
        pg.ObjectCount += objectDelta;
        pg.Bytes += byteDelta;
        pg.Recount?.OnWrite(id, objectDelta, byteDelta);
    }

    /// <summary>Creates the message for the replicas. The log and the counts must already include the write.</summary>
    private RepOp CreateRepOp(
        LogEntry entry,
        Eversion previousHead,
        StoreTransaction changes,
        IReadOnlyList<LogEntry> merged
    ) =>
        new(entry, previousHead, changes, LogOnly: false, TrimTo: pg.Log.Tail, pg.ObjectCount, pg.Bytes)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Merged = merged,
        };

    private void AddLocalChanges(
        StoreTransaction transaction,
        LogEntry entry,
        StoreTransaction ownChanges,
        StoreTransaction? localChanges
    )
    {
        pg.Backend.AddWrite(transaction, entry, ownChanges);
        if (localChanges is not null)
        {
            transaction.Append(localChanges);
        }
    }

    /// <summary>Trims the log, and checks that only committed entries were removed.</summary>
    private Eversion? TrimCommittedEntries()
    {
        Eversion previousTail = pg.Log.Tail;
        Eversion? newestDroppedDup = TrimPgLog();
        Invariant.Require(
            pg.Log.Tail == previousTail || pg.Log.Tail <= Committed,
            $"pg {pg.Id} must not trim its log to {pg.Log.Tail}, beyond the committed version {Committed}"
        );

        return newestDroppedDup;
    }

    private void RequireValidNextWrite(LogEntry entry, StoreTransaction[]? shards, int mergedCount)
    {
        Invariant.Require(pg.IsActive, $"pg {pg.Id} must be active before it accepts writes");

        Eversion expected = PeekVersion(mergedCount);
        Invariant.Require(
            entry.Version == expected,
            $"the next write of pg {pg.Id} must have version {expected}, not {entry.Version}"
        );
        Invariant.Require(
            mergedCount == 0 || entry.Kind == LogEntryKind.Modify,
            $"write {entry.Version} of pg {pg.Id} must contain the changes of the writes that were merged into it"
        );
        Invariant.Require(
            shards is null || shards.Length == pg.Pool.Size,
            $"write {entry.Version} of pg {pg.Id} must have changes for every shard"
        );
    }

    /// <summary>Submits a write that no client requested.</summary>
    public InFlightWrite SubmitInternal(
        LogEntry entry,
        StoreTransaction changes,
        long objectDelta,
        long byteDelta,
        StoreTransaction? localChanges = null
    )
    {
        locks.RecordWrite(entry);
        return Submit(entry, changes, objectDelta, byteDelta, localChanges);
    }

    /// <summary>
    /// Keeps the PG from becoming clean until the entries up to this version, which discard missing objects, are
    /// committed. Until then they may be rolled back, and the OSDs that have those objects would be needed again.
    /// </summary>
    public void DeferCleanUntilCommitted(Eversion version) => _awaitedVersion = version;

    /// <summary>Logs the writes that were merged into the next one, on the primary and on replicas.</summary>
    public static void LogMergedWrites(PgContext pg, StoreTransaction transaction, IReadOnlyList<LogEntry> merged)
    {
        for (int i = 0; i < merged.Count; i++)
        {
            pg.Log.Append(merged[i]);
            PgStorage.AddLogEntry(transaction, merged[i]);
        }
    }

    /// <summary>Adds the PG metadata that goes with every write, on the primary and on replicas.</summary>
    public static void AddLogUpdate(PgContext pg, StoreTransaction transaction, LogEntry entry, Eversion? trimmedDup)
    {
        PgStorage.AddWriteEntry(transaction, entry, new FastInfo(pg.Log.Tail, pg.ObjectCount, pg.Bytes));
        if (trimmedDup is not null)
        {
            transaction.Add(new TrimLog(trimmedDup.Value));
            PgStorage.AddRequestFloors(transaction, pg.Log);
        }
    }

    public void OnDurableLocally(Eversion version)
    {
        Invariant.Require(version >= _durableLocally, $"write {version} of pg {pg.Id} must become durable in order");

        _durableLocally = version;
        AdvanceCommitted();
    }

    /// <summary>
    /// Records whether a replica is full and which writes are durable on it, and commits those that every replica now
    /// has.
    /// </summary>
    public void OnReply(PeerId from, RepOpReply message)
    {
        if (!pg.IsPrimary || !pg.Replicas.Contains(from))
        {
            return;
        }

        UpdateFullness(from, message.IsStoreFull);
        if (pg.IsActive && message.Committed > pg.Peers[from].Committed)
        {
            pg.Peers[from].SetLastCommitted(message.Committed);
            AdvanceCommitted();
        }
    }

    /// <returns>Null if no write with this version is in flight.</returns>
    public InFlightWrite? Find(Eversion version)
    {
        foreach (InFlightWrite write in _inFlight)
        {
            if (write.HasVersion(version))
            {
                return write;
            }
        }

        return null;
    }

    /// <summary>
    /// Retries a commit that the backend has postponed. Then resends the writes that a replica has not acknowledged in
    /// time, since either the write or the reply was lost.
    /// </summary>
    public void OnTick()
    {
        if (_isCommitPostponed)
        {
            AdvanceCommitted();
        }

        if (_inFlight.Count == 0 || pg.NowMs < _resendAtMs)
        {
            return;
        }

        RestartResendTimer();
        foreach (PeerId osd in pg.Replicas)
        {
            ResendUnacknowledged(osd);
        }
    }

    private void ResendUnacknowledged(PeerId osd)
    {
        Peer peer = pg.Peers[osd];
        foreach (InFlightWrite write in _inFlight)
        {
            if (write.Entry.Version > peer.Committed)
            {
                pg.Send(osd, write.GetRepOpForPeer(osd));
            }
        }
    }

    /// <summary>Checks that the writes in flight agree with the log and the locks. Only tests call this.</summary>
    public void CheckInvariants()
    {
        Eversion previous = Committed;
        foreach (InFlightWrite write in _inFlight)
        {
            Eversion version = write.Entry.Version;
            Invariant.Require(version > previous, $"write {version} of pg {pg.Id} must be uncommitted and in order");
            Invariant.Require(
                pg.Log.Contains(version),
                $"write {version} of pg {pg.Id} must stay in the log until it is committed"
            );
            Invariant.Require(
                !locks.IsQuiesced(write.Entry.Object),
                $"write {version} of pg {pg.Id} must lock {write.Entry.Object} until it is committed"
            );
            previous = version;
        }

        int lockedWrites = locks.All.Sum(static entry => entry.Value.WritesInFlight);
        Invariant.Require(
            lockedWrites == _inFlight.Count,
            $"every write lock of pg {pg.Id} must belong to a write in flight"
        );
    }

    private void UpdateFullness(PeerId replica, bool isStoreFull)
    {
        if (isStoreFull)
        {
            bool hasBecomeFull = _fullReplicas.Add(replica);
            if (hasBecomeFull)
            {
                observer.OnReplicaFull();
            }
        }
        else if (IsReplicaFull)
        {
            _fullReplicas.Remove(replica);
        }
    }

    private void AddInFlight(InFlightWrite write)
    {
        _inFlight.Enqueue(write);

        // The timer runs for the oldest write in flight, so a later write does not restart it.
        if (_inFlight.Count == 1)
        {
            RestartResendTimer();
        }
    }

    private void RestartResendTimer() => _resendAtMs = pg.NowMs + pg.Options.ResendMs;

    /// <summary>Commits the writes that are now durable on every replica, and sends their replies.</summary>
    private void AdvanceCommitted()
    {
        Eversion durable = GetVersionDurableEverywhere();
        Invariant.Require(durable <= pg.Log.Head, $"pg {pg.Id} must not commit writes that it has not logged");

        // An erasure-coded backend applies writes only now, and the object catalog is stale until the PG's next event.
        // The replies must wait until reads see the writes, so _isCommitPostponed makes OnTick call this method again.
        bool areWritesReadable = pg.Backend.TryCommit(durable);
        _isCommitPostponed = !areWritesReadable;
        if (_isCommitPostponed)
        {
            MarkCatalogStale();
            return;
        }

        if (durable > Committed)
        {
            Committed = durable;
        }

        CompleteCommittedWrites();
        observer.OnCommitsProcessed();
    }

    private void CompleteCommittedWrites()
    {
        while (_inFlight.TryPeek(out InFlightWrite? write) && write.Entry.Version <= Committed)
        {
            _inFlight.Dequeue();
            RestartResendTimer();
            Complete(write);
        }
    }

    private Eversion GetVersionDurableEverywhere()
    {
        Eversion oldest = _durableLocally;
        foreach (PeerId osd in pg.Replicas)
        {
            Eversion durableOnReplica = pg.Peers[osd].Committed;
            if (durableOnReplica < oldest)
            {
                oldest = durableOnReplica;
            }
        }

        return oldest;
    }

    private void Complete(InFlightWrite write)
    {
        Invariant.Require(
            write.Entry.Version <= _durableLocally,
            $"pg {pg.Id} must not acknowledge write {write.Entry.Version} before it is durable on the primary"
        );

        foreach (InFlightWrite.PendingReply pending in write.Replies)
        {
            pg.Effects.Add(new ReplyToClient(pending.ConnectionToken, pending.Reply));
        }

        write.OnCommitted?.Invoke();
        observer.OnCommitted(write.Entry.Object);
    }

    /// <summary>Sends each replica its part of a write, and keeps the messages for resending.</summary>
    private InFlightWrite SendToReplicas(RepOp write, StoreTransaction[]? shards)
    {
        List<InFlightWrite.PeerRepOp>? others = null;
        foreach (PeerId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            RepOp fullWrite = shards is null ? write : write with { Transaction = shards[osd.Shard.Value] };
            RepOp message = GetRepOpForPeer(peer, fullWrite);
            pg.Send(osd, message);
            UpdatePeerMissing(peer, message);

            if (!ReferenceEquals(message, write))
            {
                others ??= [];
                others.Add(new InFlightWrite.PeerRepOp(osd, message));
            }
        }

        return new InFlightWrite(write, others);
    }

    /// <summary>
    /// Updates the primary's record of a replica's missing set for a write that the replica was sent.
    /// </summary>
    private void UpdatePeerMissing(Peer peer, RepOp message)
    {
        LogEntry entry = message.Entry;
        if (message.Have is not null)
        {
            peer.Missing!.Set(new MissingItem(entry.Object, entry.Version, message.Have.Value));
        }
        else if (entry.IsDelete)
        {
            bool wasMissing = peer.Missing!.Remove(entry.Object);
            if (wasMissing)
            {
                DeferCleanUntilCommitted(entry.Version);
            }
        }
    }

    /// <summary>
    /// Trims the log. It is kept short while the PG is clean, and otherwise as long as the memory budget allows. Only
    /// committed entries are trimmed, because writes in flight may still have to be rolled back.
    /// </summary>
    /// <returns>The newest version whose dup was dropped, or null.</returns>
    private Eversion? TrimPgLog()
    {
        int batchSize = pg.Options.LogTrimBatch;
        int excess = CountExcessLogEntries();
        if (excess < batchSize)
        {
            return null;
        }

        int trimCount = Math.Min(excess, MaxTrimBatches * batchSize);

        // The tail must not be inside a group of merged writes, because peering can rewind a log to its tail.
        Eversion trimTo = pg.Log.GetEndOfGroupAt(trimCount - 1);
        if (trimTo >= Committed)
        {
            trimTo = Committed > pg.Log.Tail ? Committed : pg.Log.Tail;
        }

        return pg.Log.TrimTo(trimTo, pg.Options, pg.Map.Epoch);
    }

    /// <summary>Returns how many entries the log has beyond its target length. The result may be negative.</summary>
    private int CountExcessLogEntries()
    {
        PgOptions options = pg.Options;
        int beyondMinimum = pg.Log.Count - options.MinLogEntries;
        if (beyondMinimum < options.LogTrimBatch || pg.IsClean)
        {
            return beyondMinimum;
        }

        // The PG is not clean, so its log may grow until it reaches the limit in bytes or in entries.
        long bytesPerPg = options.MaxLogBytes / Math.Max(1, pg.Environment.PgCount());
        long maxBytes = Math.Min(MaxLogBytesSent, bytesPerPg);
        if (pg.Log.Bytes > maxBytes)
        {
            return options.LogTrimBatch;
        }

        return pg.Log.Count - options.MaxLogEntries;
    }

    /// <summary>
    /// Returns the part of a write that a replica receives. A replica that does not have the object yet only logs the
    /// change. If backfill has not reached the object, nothing else is needed. If the object is missing on the replica,
    /// the change is added to what it is missing and is pushed during recovery.
    /// </summary>
    private static RepOp GetRepOpForPeer(Peer peer, RepOp write)
    {
        LogEntry entry = write.Entry;
        if (!peer.LastBackfillStarted.Covers(entry.Object))
        {
            return write with { Transaction = new StoreTransaction(), LogOnly = true };
        }

        if (entry.Kind == LogEntryKind.Modify && peer.Missing!.TryGet(entry.Object, out MissingItem item))
        {
            return write with { Transaction = new StoreTransaction(), LogOnly = true, Have = item.Have };
        }

        return write;
    }
}

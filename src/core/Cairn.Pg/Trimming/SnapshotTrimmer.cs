using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Ops;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Reservations;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Trimming;

/// <summary>
/// Trims clones that no live snapshot refers to, and purges the objects of deleted namespaces, as directed by the map.
/// It works in small batches of ordinary writes, with pauses that leave disk time for other work. One scan covers all
/// pending removals, and skips the objects of live namespaces and snapshots. A new interval or primary restarts the
/// scan, but completed removals are not repeated.
/// </summary>
/// <remarks>
/// Modeled on Ceph's snapshot trimming, which also limits how many PGs trim concurrently (<c>osd_max_trimming_pgs</c>).
/// </remarks>
internal sealed class SnapshotTrimmer(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    RecoveryCoordinator coordinator
)
{
    /// <summary>The maximum number of objects examined in one input, so that other PGs are not starved.</summary>
    private const int MaxScanned = 64;

    /// <summary>The maximum number of objects removed in one batch.</summary>
    private const int MaxRemoved = 16;

    /// <summary>The pause after a batch is this many times as long as the batch took.</summary>
    private const int PauseFactor = 3;

    /// <summary>
    /// The maximum number of clones that one input examines and removes. An object may have a hundred thousand.
    /// </summary>
    private const int MaxClones = 1024;

    /// <summary>
    /// The number of clones removed at a time. Client I/O queues behind the removal on every replica, so it must be
    /// short.
    /// </summary>
    private const int TrimBatchSize = 64;

    /// <summary>
    /// Each removal starts by listing all clones of its object. If there are very many, it therefore removes their
    /// number divided by this, up to <see cref="MaxClones"/>.
    /// </summary>
    private const int TrimDivisor = 16;

    /// <summary>The least delay before a scan that skipped objects is repeated.</summary>
    private const long RetryMs = 1000;

    /// <summary>
    /// The retry delay as a multiple of the scan time. An unfound object may block removal for days, so rescanning must
    /// be cheap.
    /// </summary>
    private const int RetryFactor = 20;

    /// <summary>The epoch of the newest removal that the current scan covers; none if no scan is running.</summary>
    private Epoch _scanEpoch;

    /// <summary>The last head or clone that the scan has handled; null at its start.</summary>
    private ObjectId? _cursor;
    private bool _isScanAtEnd;

    /// <summary>Whether the scan skipped objects because they were being recovered or read.</summary>
    private bool _hasSkippedObjects;

    /// <summary>The version that must be committed before the next batch starts.</summary>
    private Eversion _awaitedVersion;
    private long _batchStartedAtMs;
    private long _scanStartedAtMs;
    private long _resumeAtMs;

    /// <summary>Whether the batch waits for the operations on a busy object.</summary>
    private bool _isTrimQueued;

    /// <summary>Whether the OSD's removal reserver has a request from this PG, either waiting or granted.</summary>
    private bool _isReserving;
    private bool _isReserved;

    /// <summary>
    /// The epoch up to which everything marked for removal has been removed from every replica of the PG.
    /// </summary>
    public Epoch TrimmedThrough { get; private set; }

    private bool IsScanRunning => _scanEpoch != Epoch.None;

    /// <summary>
    /// Whether the PG has written during its current input (event). The catalog shows that only from the next one on.
    /// </summary>
    private bool IsCatalogStale => writeReplicator.LastWriteInput == pg.InputSerial;

    private bool IsBatchCommitted =>
        !_isTrimQueued && (writeReplicator.InFlightCount == 0 || writeReplicator.Committed >= _awaitedVersion);

    public void EndInterval()
    {
        _scanEpoch = Epoch.None;
        _awaitedVersion = default;
        _resumeAtMs = 0;
        _isTrimQueued = false;
        CancelReservation();
    }

    public void OnReserved()
    {
        if (_isReserving)
        {
            _isReserved = true;
            RunNextBatch();
        }
    }

    /// <summary>
    /// Takes the next step of the background scan that removes what deleted snapshots and namespaces have left behind.
    /// It is called on every tick and new map, so a step that cannot be taken yet is left to a later call.
    /// </summary>
    public void RunNextBatch()
    {
        Epoch lastTrimEpoch = pg.Map.GetLastTrimEpoch(pg.Id.Pool);
        bool hasWork = lastTrimEpoch > TrimmedThrough;
        if (!hasWork || !CanStartBatch())
        {
            return;
        }

        // A reservation limits how many PGs of an OSD scan at once. OnReserved calls this method again.
        if (!_isReserved)
        {
            Reserve();
            return;
        }

        // A write made during the current event is not visible in the object catalog until the next event.
        if (IsCatalogStale)
        {
            RequestTick();
            return;
        }

        if (!IsScanRunning)
        {
            StartScan(lastTrimEpoch);
        }
        else if (_isScanAtEnd)
        {
            FinishScan();
        }
        else
        {
            RunBatch();
        }
    }

    /// <summary>Starts a scan, and runs its first batch unless it must wait for earlier writes.</summary>
    private void StartScan(Epoch lastTrimEpoch)
    {
        _scanEpoch = lastTrimEpoch;
        _cursor = null;
        _isScanAtEnd = false;
        _hasSkippedObjects = false;
        _scanStartedAtMs = pg.NowMs;

        // The scan must see the objects and clones that earlier writes create.
        if (writeReplicator.Unapplied.Any())
        {
            PauseUntilLoggedWritesCommit();
            return;
        }

        RunBatch();
    }

    /// <summary>Runs one batch of the scan for obsolete objects and clones, and schedules the next step.</summary>
    private void RunBatch()
    {
        _batchStartedAtMs = pg.NowMs;
        BatchResult result = RemoveBatch();
        _isScanAtEnd = result.HasReachedEnd;
        if (result.HasSubmittedWrites)
        {
            // OnRemoved schedules the next step when these writes are committed.
            return;
        }

        if (result.HasReachedEnd)
        {
            // Removals by other writers must be committed too before the next step finishes the scan.
            PauseUntilLoggedWritesCommit();
        }

        RequestTick();
    }

    /// <summary>Makes <see cref="CanStartBatch"/> false until the writes now in the log are committed.</summary>
    private void PauseUntilLoggedWritesCommit() => _awaitedVersion = pg.Log.Head;

    /// <summary>Asks for an immediate tick, which calls <see cref="RunNextBatch"/>.</summary>
    private void RequestTick() => pg.WakeAt(pg.NowMs);

    private bool CanStartBatch() => pg.IsActive && pg.HasMinSize && pg.NowMs >= _resumeAtMs && IsBatchCommitted;

    /// <summary>
    /// Scans the next objects after the cursor. It submits writes that remove the objects of deleted namespaces, and
    /// the clones of deleted snapshots.
    /// </summary>
    private BatchResult RemoveBatch()
    {
        IReadOnlyList<ObjectId> page = pg.Catalog.ListByNamespace(pg.Id, _cursor, MaxScanned, isSkipped: IsLive);
        bool isLastPage = page.Count < MaxScanned;

        // An object that awaits recovery is not listed, so the scan may pass it and must then be repeated. Every batch
        // checks this, because the object may have been recovered by the end of the scan.
        if (MayMissingObjectsNeedRemoval())
        {
            _hasSkippedObjects = true;
        }

        var batch = new BatchProgress();
        bool hasFinishedPage = VisitObjects(page, batch);
        bool hasSubmittedWrites = batch.Changed.Count > 0;
        return new BatchResult(hasSubmittedWrites, HasReachedEnd: isLastPage && hasFinishedPage);
    }

    /// <summary>Moves the cursor over the listed heads and clones, and removes those that are obsolete.</summary>
    /// <returns>Whether all of them were handled. If not, the next batch continues at the cursor.</returns>
    private bool VisitObjects(IReadOnlyList<ObjectId> page, BatchProgress batch)
    {
        foreach (ObjectId listed in page)
        {
            if (batch.IsFull)
            {
                return false;
            }

            NextAction next = VisitObject(listed, batch);
            if (next == NextAction.EndBatch)
            {
                return false;
            }
        }

        return true;
    }

    private bool MayMissingObjectsNeedRemoval()
    {
        if (pg.Map.SnapshotTrims.ContainsKey(pg.Id.Pool))
        {
            return !pg.Missing.IsEmpty;
        }

        return pg.Missing.Items.Any(item => IsBeingPurged(item.Object));
    }

    /// <summary>
    /// Advances the scan to a listed head (an object's current contents) or snapshot clone. The whole object is purged
    /// if its namespace is being deleted. Otherwise it is trimmed if no snapshot needs the listed clone any more.
    /// </summary>
    private NextAction VisitObject(ObjectId listed, BatchProgress batch)
    {
        // TrimObject moves the cursor back to this position if it cannot remove all obsolete clones at once.
        ObjectId? previousCursor = _cursor;
        _cursor = listed;

        // An object is listed once for each clone, but a batch changes it only once.
        ObjectId head = listed.AtSnapshot(ObjectId.Head);
        if (batch.Changed.Contains(head))
        {
            return NextAction.ContinueBatch;
        }

        if (IsBeingPurged(head))
        {
            PurgeObject(head, batch);
            return NextAction.ContinueBatch;
        }

        if (!IsObsolete(listed))
        {
            return NextAction.ContinueBatch;
        }

        return TrimObject(head, previousCursor, batch);
    }

    /// <summary>Removes an object of a deleted namespace, or skips it if it is in use.</summary>
    private void PurgeObject(ObjectId id, BatchProgress batch)
    {
        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            return;
        }

        if (!CanChange(id) || !locks.IsIdle(id))
        {
            _hasSkippedObjects = true;
            return;
        }

        batch.Changed.Add(id);
        Remove(id, stat);
    }

    /// <summary>Trims an object, which means removing those of its clones that no snapshot needs any more.</summary>
    /// <param name="previousCursor">Where the scan returns to if one write cannot remove all of those clones.</param>
    private NextAction TrimObject(ObjectId id, ObjectId? previousCursor, BatchProgress batch)
    {
        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            return NextAction.ContinueBatch;
        }

        // FindObsoleteClones follows links from the object to its clones, so it finds none for an object that predates
        // snapshot support.
        ObjectId[] obsolete = FindObsoleteClones(id, out int examinedCount);
        batch.ExaminedClones += examinedCount;
        if (obsolete.Length == 0)
        {
            return NextAction.ContinueBatch;
        }

        // If a conflicting operation is running, the trim queues behind it. Skipping could starve a busy object.
        if (!locks.CanStartInternalWrite(id))
        {
            QueueTrim(id, previousCursor);
            return NextAction.EndBatch;
        }

        // An object that is missing, or is being recovered or scrubbed, is left to a later scan.
        if (!CanChange(id))
        {
            _hasSkippedObjects = true;
            return NextAction.ContinueBatch;
        }

        return TrimInBatch(id, stat, obsolete, previousCursor, batch);
    }

    /// <summary>Trims an object's oldest obsolete clones, and counts them toward the batch.</summary>
    private NextAction TrimInBatch(
        ObjectId id,
        ObjectStat stat,
        ObjectId[] obsolete,
        ObjectId? previousCursor,
        BatchProgress batch
    )
    {
        batch.Changed.Add(id);
        int trimmedCount = TrimOldest(id, stat, obsolete);
        batch.TrimmedClones += trimmedCount;
        if (trimmedCount < obsolete.Length)
        {
            // Obsolete clones remain, so the scan steps back, and the next batch continues with this object.
            _cursor = previousCursor;
            return NextAction.EndBatch;
        }

        return NextAction.ContinueBatch;
    }

    private bool CanChange(ObjectId id) => !pg.Missing.Contains(id) && coordinator.CanTrim(id);

    private void QueueTrim(ObjectId id, ObjectId? previousCursor)
    {
        _isTrimQueued = true;
        locks.EnqueueInternalWrite(id, () =>
        {
            _isTrimQueued = false;
            TrimQueued(id, previousCursor);
            RequestTick();
        });
    }

    /// <summary>
    /// Removes the clones of an object that no snapshot needs any more, after this work has waited for a conflicting
    /// operation. The object may have changed in the meantime, so it is examined again.
    /// </summary>
    /// <param name="previousCursor">The position of the scan before this object.</param>
    private void TrimQueued(ObjectId id, ObjectId? previousCursor)
    {
        if (!CanChange(id))
        {
            // This flag leaves the object to a later scan.
            _hasSkippedObjects = true;
            return;
        }

        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            return;
        }

        ObjectId[] obsolete = FindObsoleteClones(id, out _);
        if (obsolete.Length == 0)
        {
            return;
        }

        int trimmedCount = TrimOldest(id, stat, obsolete);
        if (trimmedCount < obsolete.Length)
        {
            // Obsolete clones remain, so the scan steps back to visit this object again.
            _cursor = previousCursor;
        }
    }

    /// <summary>Trims as many of the oldest obsolete clones as one write may remove.</summary>
    /// <param name="obsolete">The obsolete clones, newest first.</param>
    /// <returns>The number of clones that were trimmed.</returns>
    private int TrimOldest(ObjectId id, ObjectStat stat, ObjectId[] obsolete)
    {
        int limit = Math.Clamp(obsolete.Length / TrimDivisor, TrimBatchSize, MaxClones);
        int count = Math.Min(obsolete.Length, limit);
        TrimClones(id, stat, obsolete[^count..]);
        return count;
    }

    private bool IsBeingPurged(ObjectId id) => pg.Map.IsNamespacePurging(id.Pool, id.Namespace);

    private SnapshotSet GetLiveSnapshots(ObjectId id) => pg.Map.GetSnapshots(id.Pool, id.Namespace);

    /// <summary>
    /// Whether the object is a head or a clone of a live snapshot, in a namespace that is not being purged.
    /// </summary>
    private bool IsLive(ObjectId id)
    {
        if (IsBeingPurged(id))
        {
            return false;
        }

        return id.Snapshot == ObjectId.Head || GetLiveSnapshots(id).Contains(id.Snapshot);
    }

    /// <summary>Whether this is a clone that no live snapshot refers to.</summary>
    private bool IsObsolete(ObjectId id)
    {
        if (IsLive(id) || !pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            return false;
        }

        // The clone of a removed snapshot may still serve older ones.
        return !GetLiveSnapshots(id).HasAnyInRange(stat.Since, id.Snapshot);
    }

    /// <summary>Finds the clones of an object that no live snapshot refers to, newest first.</summary>
    /// <param name="examinedCount">The number of all clones of the object.</param>
    private ObjectId[] FindObsoleteClones(ObjectId id, out int examinedCount)
    {
        SnapshotSet live = GetLiveSnapshots(id);
        List<ObjectId> obsolete = [];
        examinedCount = 0;

        var clones = ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Skip(1);
        foreach ((ObjectId clone, ObjectStat stat) in clones)
        {
            examinedCount++;
            if (!live.HasAnyInRange(stat.Since, clone.Snapshot))
            {
                obsolete.Add(clone);
            }
        }

        return [.. obsolete];
    }

    /// <summary>Removes an object with all of its clones.</summary>
    private void Remove(ObjectId id, ObjectStat stat)
    {
        Invariant.Require(
            stat.IsWhiteout || IsBeingPurged(id),
            $"pg {pg.Id} may trim all of {id} only if it is a whiteout or its namespace is being purged"
        );

        LogEntry entry = CreateLogEntry(LogEntryKind.Delete, id, stat);
        var changes = new StoreTransaction();
        changes.Add(new RemoveObject(id));

        // A whiteout is not included in the PG's object count.
        long objectDelta = stat.IsWhiteout ? 0 : -1;
        Submit(entry, changes, objectDelta, byteDelta: -(long)stat.Size);
    }

    /// <summary>
    /// Removes snapshot clones with a single log entry. A whiteout (the head that remains of a removed object) is
    /// removed together with its last clone.
    /// </summary>
    private void TrimClones(ObjectId id, ObjectStat stat, ObjectId[] obsolete)
    {
        if (stat.IsWhiteout && obsolete.Length == CountClones(id))
        {
            Remove(id, stat);
            return;
        }

        // Like any write, this one gives the object a new version. Its contents stay the same, so the version that
        // clients see must not change, and is saved in an xattr. Clients cannot see a whiteout, so it needs none.
        var changedParts = new ObjectChanges([], hasXattrs: !stat.IsWhiteout, hasOmap: false);
        LogEntry entry = CreateLogEntry(LogEntryKind.Modify, id, stat) with { Changes = changedParts };

        StoreTransaction changes = CreateCloneRemovals(id, obsolete);

        if (!stat.IsWhiteout)
        {
            changes.Add(UserVersion.Preserve(pg.Catalog, pg.Id, id, stat, entry.Version));
        }

        changes.Add(new SetVersion(id, entry.Version, stat.ModifiedUnixMs));
        Submit(entry, changes, objectDelta: 0, byteDelta: 0);
    }

    /// <summary>Returns a transaction that removes the clones, which are listed newest first.</summary>
    private StoreTransaction CreateCloneRemovals(ObjectId id, ObjectId[] obsolete)
    {
        // The oldest clone is removed first, because each clone passes the data that it shares on to the next newer
        // one.
        var changes = new StoreTransaction();
        for (int i = obsolete.Length - 1; i >= 0; i--)
        {
            Invariant.Require(
                obsolete[i].Snapshot != ObjectId.Head,
                $"pg {pg.Id} must not trim the head of {id} as a clone"
            );
            changes.Add(new RemoveObject(obsolete[i]));
        }

        return changes;
    }

    private int CountClones(ObjectId id) => ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Count() - 1;

    private LogEntry CreateLogEntry(LogEntryKind kind, ObjectId id, ObjectStat stat) =>
        new(kind, id, writeReplicator.NextVersion, PriorVersion: stat.Version, default, pg.Now.UnixMs);

    private void Submit(LogEntry entry, StoreTransaction changes, long objectDelta, long byteDelta)
    {
        InFlightWrite write = writeReplicator.SubmitInternal(entry, changes, objectDelta, byteDelta);
        write.OnCommitted = OnRemoved;
        _awaitedVersion = entry.Version;
    }

    /// <summary>Called when a removal is committed. After the last one of a batch, it starts the pause.</summary>
    private void OnRemoved()
    {
        if (IsBatchCommitted)
        {
            long batchMs = pg.NowMs - _batchStartedAtMs;
            _resumeAtMs = pg.NowMs + (PauseFactor * batchMs);
            pg.WakeAt(_resumeAtMs);
        }
    }

    /// <summary>Records that the removals are complete, or schedules another scan if objects were skipped.</summary>
    private void FinishScan()
    {
        // The remaining objects may be unfound and waiting for an administrator. That must not block other PGs.
        CancelReservation();
        if (!_hasSkippedObjects)
        {
            TrimmedThrough = _scanEpoch;
            pg.MarkStatsDirty();
        }
        else
        {
            long scanMs = pg.NowMs - _scanStartedAtMs;
            _resumeAtMs = pg.NowMs + Math.Max(RetryMs, RetryFactor * scanMs);
        }

        _scanEpoch = Epoch.None;
        pg.WakeAt(Math.Max(pg.NowMs, _resumeAtMs));
    }

    private void Reserve()
    {
        if (!_isReserving)
        {
            _isReserving = true;
            pg.Effects.Add(new RequestReservation(ReservationKind.Removal, Priority: 0));
        }
    }

    private void CancelReservation()
    {
        if (_isReserving)
        {
            _isReserving = false;
            _isReserved = false;
            pg.Effects.Add(new ReleaseReservation(ReservationKind.Removal));
        }
    }

    /// <summary>What a batch does after it has visited an object.</summary>
    private enum NextAction
    {
        ContinueBatch,

        /// <summary>The object's trim is queued, or it has more clones to trim.</summary>
        EndBatch,
    }

    /// <summary>Whether a batch has submitted any removals, and whether the scan has no objects left.</summary>
    private readonly record struct BatchResult(bool HasSubmittedWrites, bool HasReachedEnd);

    /// <summary>The work that one batch has done so far.</summary>
    private sealed class BatchProgress
    {
        /// <summary>The heads that the batch has written. The catalog does not show these writes yet.</summary>
        public HashSet<ObjectId> Changed { get; } = [];

        public int ExaminedClones { get; set; }

        public int TrimmedClones { get; set; }

        public bool IsFull =>
            Changed.Count == MaxRemoved || ExaminedClones >= MaxClones || TrimmedClones >= TrimBatchSize;
    }
}

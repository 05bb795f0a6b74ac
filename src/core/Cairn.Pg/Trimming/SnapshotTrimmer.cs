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
    /// Continues the scan for clones to trim and objects to purge, if the map has removals that this PG has not
    /// completed. It is called on a new map, on a tick, and at the end of a pause.
    /// </summary>
    public void RunNextBatch()
    {
        Epoch lastTrimEpoch = pg.Map.GetLastTrimEpoch(pg.Id.Pool);
        bool hasWork = lastTrimEpoch > TrimmedThrough;
        if (!hasWork || !CanStartBatch())
        {
            return;
        }

        if (!_isReserved)
        {
            // OnReserved calls this method again when the reservation is granted.
            Reserve();
            return;
        }

        // The catalog does not show a write that was made during this input, so the scan continues in the next one.
        bool hasWrittenInThisInput = writeReplicator.LastWriteInput == pg.InputSerial;
        if (hasWrittenInThisInput)
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        bool isScanRunning = _scanEpoch != Epoch.None;
        if (!isScanRunning)
        {
            BeginScan(lastTrimEpoch);

            // The scan must see the objects and clones that earlier writes create, so it waits for those writes.
            if (writeReplicator.Unapplied.Any())
            {
                _awaitedVersion = pg.Log.Head;
                return;
            }
        }

        ContinueScan();
    }

    /// <summary>Runs one batch of the scan and schedules the next, or finishes a scan that is at its end.</summary>
    private void ContinueScan()
    {
        if (_isScanAtEnd)
        {
            FinishScan();
            return;
        }

        _batchStartedAtMs = pg.NowMs;
        int changedCount = RemoveBatch();
        if (changedCount > 0)
        {
            // OnRemoved schedules the next batch when these writes are committed.
            return;
        }

        if (_isScanAtEnd)
        {
            // Removals by other writers must be committed too before the scan is finished.
            _awaitedVersion = pg.Log.Head;
        }

        pg.WakeAt(pg.NowMs);
    }

    private bool CanStartBatch() => pg.IsActive && pg.HasMinSize && pg.NowMs >= _resumeAtMs && IsBatchCommitted;

    private void BeginScan(Epoch lastTrimEpoch)
    {
        _scanEpoch = lastTrimEpoch;
        _cursor = null;
        _isScanAtEnd = false;
        _hasSkippedObjects = false;
        _scanStartedAtMs = pg.NowMs;
    }

    /// <summary>Advances the scan over the next objects, and submits the writes that purge or trim them.</summary>
    /// <returns>The number of objects that were changed.</returns>
    private int RemoveBatch()
    {
        IReadOnlyList<ObjectId> objects = pg.Catalog.ListByNamespace(pg.Id, _cursor, MaxScanned, IsInLiveGroup);

        // A short list is the last one. The scan is then at its end, unless the batch stops early.
        _isScanAtEnd = objects.Count < MaxScanned;

        // The catalog does not list missing objects, so they count as skipped. This is checked in every batch, because
        // they may have been recovered by the end of the scan.
        if (MayMissingObjectsNeedRemoval())
        {
            _hasSkippedObjects = true;
        }

        var batch = new BatchProgress();
        foreach (ObjectId listed in objects)
        {
            if (batch.IsFull)
            {
                _isScanAtEnd = false;
                break;
            }

            bool canContinue = VisitObject(listed, batch);
            if (!canContinue)
            {
                break;
            }
        }

        return batch.Changed.Count;
    }

    private bool MayMissingObjectsNeedRemoval()
    {
        if (pg.Map.SnapshotTrims.ContainsKey(pg.Id.Pool))
        {
            return !pg.Missing.IsEmpty;
        }

        return pg.Missing.Items.Any(item => IsBeingPurged(item.Object));
    }

    /// <summary>Moves the scan to a head or clone, and purges its object or trims its clones if necessary.</summary>
    /// <returns>False if the batch must end at this object.</returns>
    private bool VisitObject(ObjectId listed, BatchProgress batch)
    {
        // The scan returns to the previous position if it cannot trim all of the object's clones at once.
        ObjectId? previousCursor = _cursor;
        _cursor = listed;

        // An object is listed once for each clone, but a batch changes it only once.
        ObjectId head = listed.AtSnapshot(ObjectId.Head);
        if (batch.Changed.Contains(head))
        {
            return true;
        }

        if (IsBeingPurged(head))
        {
            PurgeObject(head, batch);
            return true;
        }

        if (!IsObsolete(listed))
        {
            return true;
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

    /// <summary>
    /// Removes the clones of an object that no snapshot needs any more, or queues that behind the object's running
    /// operations.
    /// </summary>
    /// <param name="previousCursor">The position of the scan before this object.</param>
    /// <returns>
    /// False if the batch must end, because the trim is queued or the object has more clones to trim.
    /// </returns>
    private bool TrimObject(ObjectId id, ObjectId? previousCursor, BatchProgress batch)
    {
        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            return true;
        }

        ObjectId[] obsolete = FindObsoleteClones(id, out int examinedCount);
        batch.ExaminedClones += examinedCount;
        if (obsolete.Length == 0)
        {
            // The listed clone is not reachable from its head. Heads from before snapshot support have no such link.
            return true;
        }

        // No client can see the trimmed clones, so trimming does not wait for the object to be idle. Some objects
        // never are.
        if (!locks.CanStartInternalWrite(id))
        {
            QueueTrim(id, previousCursor);
            return false;
        }

        // An object that is missing, or is being recovered or scrubbed, is left to a later scan.
        if (!CanChange(id))
        {
            _hasSkippedObjects = true;
            return true;
        }

        return TrimInBatch(id, stat, obsolete, previousCursor, batch);
    }

    /// <summary>Trims an object's oldest obsolete clones, and counts them toward the batch.</summary>
    /// <returns>Whether all of the obsolete clones were trimmed, so that the batch can continue.</returns>
    private bool TrimInBatch(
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
            _isScanAtEnd = false;
            return false;
        }

        return true;
    }

    private bool CanChange(ObjectId id) => !pg.Missing.Contains(id) && coordinator.CanTrim(id);

    private void QueueTrim(ObjectId id, ObjectId? previousCursor)
    {
        _isTrimQueued = true;
        _isScanAtEnd = false;
        locks.EnqueueInternalWrite(id, () =>
        {
            _isTrimQueued = false;
            TrimQueued(id, previousCursor);
            pg.WakeAt(pg.NowMs);
        });
    }

    /// <summary>Trims an object whose turn has come. It may have changed while the trim was queued.</summary>
    /// <param name="previousCursor">The position of the scan before this object.</param>
    private void TrimQueued(ObjectId id, ObjectId? previousCursor)
    {
        if (!CanChange(id))
        {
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
    private bool IsInLiveGroup(ObjectId id)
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
        if (IsInLiveGroup(id) || !pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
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

        // Removing clones gives the head a new version, but clients must still see the old one. An xattr preserves it,
        // and is the only part of the head that changes. A whiteout needs none.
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

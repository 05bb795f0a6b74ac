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

    private const long RetryMs = 1000;

    /// <summary>
    /// The retry delay as a multiple of the scan time. An unfound object may block removal for days, so rescanning must
    /// be cheap.
    /// </summary>
    private const int RetryFactor = 20;

    /// <summary>The epoch of the newest removal that the current scan covers; none if no scan is running.</summary>
    private Epoch _scanEpoch;

    private ObjectId? _cursor;
    private bool _isAtEnd;

    /// <summary>Whether the scan skipped objects because they were being recovered or read.</summary>
    private bool _hasSkipped;

    private Eversion _awaited;
    private long _batchStartedAtMs;
    private long _scanStartedAtMs;
    private long _resumeAtMs;

    /// <summary>Whether the batch waits for the operations on a busy object.</summary>
    private bool _isQueued;
    private bool _isReserving;
    private bool _isReserved;

    /// <summary>
    /// The epoch up to which everything marked for removal has been removed from every replica of the PG.
    /// </summary>
    public Epoch TrimmedThrough { get; private set; }

    private bool IsBatchCommitted =>
        !_isQueued && (writeReplicator.InFlightCount == 0 || writeReplicator.Committed >= _awaited);

    public void EndInterval()
    {
        _scanEpoch = Epoch.None;
        _awaited = default;
        _resumeAtMs = 0;
        _isQueued = false;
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

    /// <summary>Continues the work. It is called on a new map, on a tick, and at the end of a pause.</summary>
    public void RunNextBatch()
    {
        Epoch newest = pg.Map.GetLastTrimEpoch(pg.Id.Pool);
        if (newest <= TrimmedThrough || !pg.IsActive || !pg.HasMinSize || pg.NowMs < _resumeAtMs || !IsBatchCommitted)
        {
            return;
        }

        if (!_isReserved)
        {
            Reserve();
            return;
        }

        // A write of this input is not visible in the catalog yet.
        if (writeReplicator.LastWriteInput == pg.InputSerial)
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        if (_scanEpoch == Epoch.None)
        {
            (_scanEpoch, _cursor, _isAtEnd, _hasSkipped, _scanStartedAtMs) = (newest, null, false, false, pg.NowMs);
            if (writeReplicator.Unapplied.Any())
            {
                _awaited = pg.Log.Head; // The scan must see the objects and clones that earlier writes create.
                return;
            }
        }

        if (_isAtEnd)
        {
            FinishScan();
            return;
        }

        _batchStartedAtMs = pg.NowMs;
        if (RemoveBatch() == 0)
        {
            _awaited = _isAtEnd ? pg.Log.Head : _awaited; // Removals by other writers must be committed too.
            pg.WakeAt(pg.NowMs);
        }
    }

    private int RemoveBatch()
    {
        IReadOnlyList<ObjectId> objects = pg.Catalog.ListByNamespace(pg.Id, _cursor, MaxScanned, IsInLiveGroup);
        _isAtEnd = objects.Count < MaxScanned;
        // The catalog does not list missing objects, and they may have been recovered by the end of the scan.
        bool hasSnapshotTrims = pg.Map.SnapshotTrims.ContainsKey(pg.Id.Pool);
        _hasSkipped |= pg.Missing.Items.Any(m =>
            hasSnapshotTrims || pg.Map.IsNamespacePurging(m.Object.Pool, m.Object.Namespace)
        );
        HashSet<ObjectId> changed = []; // The catalog does not show this input's writes yet.
        int clones = 0;
        int trimmed = 0;
        foreach (ObjectId listed in objects)
        {
            if (changed.Count == MaxRemoved || clones >= MaxClones || trimmed >= TrimBatchSize)
            {
                _isAtEnd = false;
                break;
            }

            ObjectId? before = _cursor;
            (_cursor, ObjectId id) = (listed, listed.AtSnapshot(ObjectId.Head));
            bool isBeingDeleted = pg.Map.IsNamespacePurging(id.Pool, id.Namespace);
            if (
                changed.Contains(id)
                || !(isBeingDeleted || IsObsolete(listed))
                || !pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat)
            )
            {
                continue;
            }

            ObjectId[] obsolete = isBeingDeleted ? [] : FindObsoleteClones(id, ref clones);
            if (!isBeingDeleted && obsolete.Length == 0)
            {
                continue; // Before snapshots were supported, a head did not link to its clones.
            }

            // No client can see the trimmed clones, so trimming does not wait for the object to be idle. Some objects
            // never are.
            if (!isBeingDeleted && !locks.CanStartInternalWrite(id))
            {
                (_isQueued, _isAtEnd) = (true, false);
                locks.EnqueueInternalWrite(id, () => TrimQueued(id, before));
                break;
            }

            if (!CanChange(id) || (isBeingDeleted && !locks.IsIdle(id)))
            {
                _hasSkipped = true;
                continue;
            }

            changed.Add(id);
            if (isBeingDeleted)
            {
                Remove(id, stat);
            }
            else if (!TrimSome(id, stat, obsolete, ref trimmed))
            {
                (_cursor, _isAtEnd) = (before, false); // The next batch continues with this object.
                break;
            }
        }

        return changed.Count;
    }

    private bool CanChange(ObjectId id) => !pg.Missing.Contains(id) && coordinator.CanTrim(id);

    /// <param name="before">The position of the scan before this object.</param>
    private void TrimQueued(ObjectId id, ObjectId? before)
    {
        (_isQueued, int count) = (false, 0);
        if (!CanChange(id))
        {
            _hasSkipped = true;
        }
        else if (
            pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat)
            && FindObsoleteClones(id, ref count) is { Length: > 0 } obsolete
        )
        {
            _cursor = TrimSome(id, stat, obsolete, ref count) ? _cursor : before;
        }

        pg.WakeAt(pg.NowMs);
    }

    /// <param name="trimmed">Incremented by the number of clones removed.</param>
    /// <returns>Whether these were all.</returns>
    private bool TrimSome(ObjectId id, ObjectStat stat, ObjectId[] obsolete, ref int trimmed)
    {
        int taken = Math.Min(obsolete.Length, Math.Clamp(obsolete.Length / TrimDivisor, TrimBatchSize, MaxClones));
        TrimClones(id, stat, obsolete[^taken..]);
        trimmed += taken;
        return taken == obsolete.Length;
    }

    /// <summary>
    /// Whether the object is a head or a clone of a live snapshot, in a namespace that is not being purged.
    /// </summary>
    private bool IsInLiveGroup(ObjectId id) =>
        !pg.Map.IsNamespacePurging(id.Pool, id.Namespace)
        && (id.Snapshot == ObjectId.Head || pg.Map.GetSnapshots(id.Pool, id.Namespace).Contains(id.Snapshot));

    /// <summary>The clone of a removed snapshot may still serve older ones.</summary>
    private bool IsObsolete(ObjectId id) =>
        !IsInLiveGroup(id)
        && pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat)
        && !pg.Map.GetSnapshots(id.Pool, id.Namespace).HasAnyInRange(stat.Since, id.Snapshot);

    /// <summary>Finds the clones of an object that no live snapshot refers to.</summary>
    /// <param name="examined">Incremented by the number of clones examined.</param>
    private ObjectId[] FindObsoleteClones(ObjectId id, ref int examined)
    {
        SnapshotSet live = pg.Map.GetSnapshots(id.Pool, id.Namespace);
        (ObjectId Id, ObjectStat Stat)[] older = [.. ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Skip(1)];
        examined += older.Length;
        return [.. older.Where(s => !live.HasAnyInRange(s.Stat.Since, s.Id.Snapshot)).Select(static s => s.Id)];
    }

    private void Remove(ObjectId id, ObjectStat stat) =>
        Submit(
            new LogEntry(LogEntryKind.Delete, id, writeReplicator.NextVersion, stat.Version, default, pg.Now.UnixMs),
            new StoreTransaction().Add(new RemoveObject(id)),
            stat.IsWhiteout ? 0 : -1,
            -(long)stat.Size
        );

    /// <summary>
    /// Removes the clones with a single log entry. A whiteout is removed together with its last clone.
    /// </summary>
    private void TrimClones(ObjectId id, ObjectStat stat, ObjectId[] obsolete)
    {
        if (stat.IsWhiteout && ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Count() == obsolete.Length + 1)
        {
            Remove(id, stat);
            return;
        }

        var entry = new LogEntry(
            LogEntryKind.Modify,
            id,
            writeReplicator.NextVersion,
            stat.Version,
            default,
            pg.Now.UnixMs
        )
        {
            Changes = new ObjectChanges([], hasXattrs: !stat.IsWhiteout, hasOmap: false),
        };
        var changes = new StoreTransaction();
        for (int i = obsolete.Length - 1; i >= 0; i--)
        {
            // Oldest first: each clone passes the data that it shares on to the next newer one.
            changes.Add(new RemoveObject(obsolete[i]));
        }

        if (!stat.IsWhiteout)
        {
            changes.Add(UserVersion.Preserve(pg.Catalog, pg.Id, id, stat, entry.Version));
        }

        Submit(entry, changes.Add(new SetVersion(id, entry.Version, stat.ModifiedUnixMs)), 0, 0);
    }

    private void Submit(LogEntry entry, StoreTransaction changes, long objectDelta, long byteDelta)
    {
        InFlightWrite write = writeReplicator.SubmitInternal(entry, changes, objectDelta, byteDelta);
        write.OnCommitted = OnRemoved;
        _awaited = entry.Version;
    }

    private void OnRemoved()
    {
        if (IsBatchCommitted)
        {
            _resumeAtMs = pg.NowMs + (PauseFactor * (pg.NowMs - _batchStartedAtMs));
            pg.WakeAt(_resumeAtMs);
        }
    }

    private void FinishScan()
    {
        // The remaining objects may be unfound and waiting for an administrator. That must not block other PGs.
        CancelReservation();
        if (!_hasSkipped)
        {
            TrimmedThrough = _scanEpoch;
            pg.MarkStatsDirty();
        }
        else
        {
            _resumeAtMs = pg.NowMs + Math.Max(RetryMs, RetryFactor * (pg.NowMs - _scanStartedAtMs));
        }

        _scanEpoch = Epoch.None;
        pg.WakeAt(Math.Max(pg.NowMs, _resumeAtMs));
    }

    private void Reserve()
    {
        if (!_isReserving)
        {
            _isReserving = true;
            pg.Effects.Add(new RequestReservation(ReservationKind.Removal, 0));
        }
    }

    private void CancelReservation()
    {
        if (_isReserving)
        {
            _isReserving = _isReserved = false;
            pg.Effects.Add(new ReleaseReservation(ReservationKind.Removal));
        }
    }
}

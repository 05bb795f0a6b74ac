using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Backfill;

/// <summary>
/// Backfills one target with an ordered scan: compares the target's objects with the local ones, pushes those that
/// differ and removes those that no longer exist. The target receives writes to objects up to the scan position; for
/// later objects it receives only the log entries.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Backfill". The local objects are listed again at each step, so no write can occur
/// between the scan and the push. The target's list cannot change beyond the cursor. The target stores the position up
/// to which backfill is complete (<c>last_backfill</c>). That position passes an object only after the target has
/// acknowledged it, so after a crash of either side, backfill can resume there.
/// </remarks>
internal sealed class BackfillTask
{
    private const int ListBatch = 64;

    private readonly PgContext _pg;
    private readonly ObjectLockTable _locks;
    private readonly WriteReplicator _writeReplicator;
    private readonly RecoveryManager _recoveryManager;
    private readonly RecoveryScheduler _scheduler;
    private readonly BackfillManager _manager;
    private readonly Peer _target;

    /// <summary>The objects that the scan has passed and <see cref="_completedUpTo"/> has not, in order.</summary>
    private readonly Queue<ObjectId> _scannedNotCompleted = [];

    /// <summary>The objects that are being pushed to the target or removed from it.</summary>
    private readonly SortedSet<ObjectId> _objectsInFlight = [];

    /// <summary>The removals that the target has not acknowledged, by sequence number.</summary>
    private readonly SortedDictionary<ulong, PendingRemoval> _removals = [];
    private ulong _removalSequence;

    /// <summary>
    /// The latest batch of the target's objects. Those before <see cref="_digestIndex"/> are handled.
    /// </summary>
    private IReadOnlyList<ObjectVersion> _digest = [];
    private int _digestIndex;
    private bool _isLastDigest;

    /// <summary>The object after which the target's next batch begins; null at the start.</summary>
    private ObjectId? _digestUpTo;

    /// <summary>Whether the target has been asked for its next batch and has not answered yet.</summary>
    private bool _isAwaitingDigest;
    private long _scanSentAtMs;

    /// <summary>The position up to which the target has all objects.</summary>
    private BackfillCursor _completedUpTo;
    private BackfillCursor _reportedUpTo;
    private int _completedSinceReport;
    private long _progressSentAtMs;

    /// <summary>Whether the target has been sent the report that backfill is complete.</summary>
    private bool _hasReportedCompletion;

    /// <summary>The object that the scan is waiting for. New writes to it are blocked.</summary>
    private ObjectId? _blockedOn;
    private bool _isPushingClones;

    /// <summary>
    /// Resumes at the target's stored position. Objects that were scanned beyond it are scanned again.
    /// </summary>
    public BackfillTask(
        PgContext pg,
        ObjectLockTable locks,
        WriteReplicator writeReplicator,
        RecoveryManager recoveryManager,
        RecoveryScheduler scheduler,
        BackfillManager manager,
        Peer target
    )
    {
        _pg = pg;
        _locks = locks;
        _writeReplicator = writeReplicator;
        _recoveryManager = recoveryManager;
        _scheduler = scheduler;
        _manager = manager;
        _target = target;

        // Three positions start out equal: how far the target has all objects (completed), how far it has been notified
        // of that (reported), and how far the scan has come (started), which is kept in the target's Peer record.
        _completedUpTo = target.Info.LastBackfill;
        _reportedUpTo = _completedUpTo;
        target.SetLastBackfillStarted(_completedUpTo);

        // The next listing of the target's objects (a digest) begins after the last object that it has completed.
        _digestUpTo = _completedUpTo.Last;
    }

    /// <summary>The result of an attempt to move the scan past one object.</summary>
    private enum ScanStep
    {
        /// <summary>The scan has passed the object, and can continue with the next.</summary>
        Passed,

        /// <summary>The scan must wait, and then try the same object again.</summary>
        MustWait,

        /// <summary>Neither side has any more objects.</summary>
        ReachedEnd,
    }

    public PeerId Osd => _target.Id;

    public bool IsFinished { get; private set; }

    /// <summary>The number of objects that were copied or found to be identical.</summary>
    public long BackfilledCount { get; private set; }

    /// <summary>Whether the target's latest batch is used up, and more objects may follow it.</summary>
    private bool NeedsNextDigest => _digestIndex == _digest.Count && !_isLastDigest;

    /// <summary>
    /// Continues the scan that compares the primary's objects with the backfill target's, until it must wait or as many
    /// objects as allowed are in flight.
    /// </summary>
    public void Advance()
    {
        bool hasEnded = IsFinished || _hasReportedCompletion;
        bool isWaiting = _isAwaitingDigest || _isPushingClones;
        if (hasEnded || isWaiting || !_manager.CanContinue)
        {
            return;
        }

        // LastBackfillStarted is the scan's position, which is complete once the scan has passed the last object.
        bool hasScannedEverything = _target.LastBackfillStarted.IsComplete;
        if (hasScannedEverything)
        {
            // An object that could not be sent during the scan may have been recovered since.
            UpdateProgress();
            return;
        }

        bool hasWrittenInThisInput = _writeReplicator.LastWriteInput == _pg.InputSerial;
        if (hasWrittenInThisInput)
        {
            // A write becomes visible in the catalog only after the current input (one event of the PG) has been
            // handled. The scan therefore requests an immediate tick, and continues then.
            _pg.WakeAt(_pg.NowMs);
            return;
        }

        AdvanceScanAndUnblockWrites();
    }

    private void AdvanceScanAndUnblockWrites()
    {
        // The scan blocks writes to the object that it stops at. If that is no longer the same object, the writes to
        // the previous one can resume.
        ObjectId? wasBlockedOn = _blockedOn;
        _blockedOn = null;
        AdvanceScan();
        if (wasBlockedOn is not null && !wasBlockedOn.Equals(_blockedOn))
        {
            _locks.RetryWaiting(wasBlockedOn);
        }
    }

    /// <summary>
    /// Scans one object after another, until the scan must wait, has ended, or has as many objects in flight as
    /// allowed. The scan merges two sorted listings, which are read in batches: the local one, and the target's, whose
    /// batches are called digests.
    /// </summary>
    private void AdvanceScan()
    {
        LocalBatch localBatch = ListNextLocalObjects();
        while (_objectsInFlight.Count < _pg.Options.RecoveryMaxActive)
        {
            if (NeedsNextDigest)
            {
                // The reply resumes the scan, and the progress is updated later.
                RequestNextDigest();
                return;
            }

            if (localBatch.NeedsNextBatch)
            {
                localBatch = ListNextLocalObjects();
            }

            ScanStep step = ScanNextObject(localBatch);
            if (step is ScanStep.MustWait or ScanStep.ReachedEnd)
            {
                break;
            }
        }

        UpdateProgress();
    }

    private LocalBatch ListNextLocalObjects() =>
        new(_pg.Catalog.ListObjects(_pg.Id, _target.LastBackfillStarted.Last, ListBatch));

    /// <summary>
    /// Handles the next object that the primary (this OSD) or the target lists. If the primary has it, it is backfilled
    /// to the target. If only the target has it, it is removed there.
    /// </summary>
    private ScanStep ScanNextObject(LocalBatch localBatch)
    {
        ScanItem? next = FindNextObject(localBatch);

        // An object that is being removed may be in neither list. If the scan passed it and the removal were rolled
        // back, the target would never receive it. This looks for one before the next object, or up to the end if next
        // is null.
        ObjectId? beingRemoved = FindUncommittedRemoval(next?.Id);
        if (beingRemoved is not null)
        {
            _blockedOn = beingRemoved;
            return ScanStep.MustWait;
        }

        if (next is null)
        {
            MarkScanned(BackfillCursor.Complete);
            return ScanStep.ReachedEnd;
        }

        ScanStep step = BackfillOrRemove(next);
        if (step == ScanStep.Passed)
        {
            MovePastObject(localBatch, next);
        }

        return step;
    }

    /// <summary>Returns whichever comes first: the primary's next object or the target's.</summary>
    /// <returns>Null if both lists have ended.</returns>
    private ScanItem? FindNextObject(LocalBatch localBatch)
    {
        ObjectVersion? onPrimary = localBatch.Current;
        if (_digestIndex >= _digest.Count)
        {
            return onPrimary is null ? null : ScanItem.OnlyOnPrimary(onPrimary.Value);
        }

        ObjectVersion onTarget = _digest[_digestIndex];
        return onPrimary is null ? ScanItem.OnlyOnTarget(onTarget) : ScanItem.First(onPrimary.Value, onTarget);
    }

    private ScanStep BackfillOrRemove(ScanItem listed)
    {
        if (listed.PrimaryVersion is null)
        {
            return RemoveOnTarget(listed.Id);
        }

        return BackfillObject(new ObjectVersion(listed.Id, listed.PrimaryVersion.Value), listed.TargetVersion);
    }

    /// <summary>Moves past the scanned object in each list that has it: the primary's, the target's, or both.</summary>
    private void MovePastObject(LocalBatch localBatch, ScanItem scanned)
    {
        if (scanned.PrimaryVersion is not null)
        {
            localBatch.MoveNext();
        }

        if (scanned.TargetVersion is not null)
        {
            _digestIndex++;
        }
    }

    /// <summary>
    /// Finds an object before the next one that has a removal in flight. Neither side lists such an object, and the
    /// target may not have received the removal yet. If the target's last_backfill advanced past it and the removal
    /// were rolled back, the target would not know that the object is missing.
    /// </summary>
    /// <param name="next">The next object that either side lists, or null if there is none.</param>
    private ObjectId? FindUncommittedRemoval(ObjectId? next)
    {
        return _locks.FindFirstUncommitted(id =>
        {
            bool isBeforeNext = next is null || id.CompareTo(next) < 0;
            return isBeforeNext && !_target.LastBackfillStarted.Covers(id);
        });
    }

    /// <summary>
    /// Whether writes to the object must wait for backfill. That is the case while it is being pushed to or removed
    /// from the target, and when it is next and is waiting for in-flight writes; otherwise an object that is written
    /// continuously would never be pushed.
    /// </summary>
    public bool IsBackfilling(ObjectId id) =>
        (_objectsInFlight.Count > 0 && _objectsInFlight.Contains(id)) || IsBlockedOn(id);

    private bool IsBlockedOn(ObjectId id) => _blockedOn is not null && _blockedOn.Equals(id);

    /// <summary>Unblocks writes to the next object, because backfill will not start anything for a while.</summary>
    public void Pause()
    {
        ObjectId? wasBlockedOn = _blockedOn;
        if (wasBlockedOn is not null)
        {
            _blockedOn = null;
            _locks.RetryWaiting(wasBlockedOn);
        }
    }

    public void OnQuiesced(ObjectId id)
    {
        if (IsBlockedOn(id))
        {
            Advance();
        }
    }

    public void OnDigest(BackfillDigest message)
    {
        if (!_isAwaitingDigest || !Equals(message.After, _digestUpTo))
        {
            return;
        }

        _isAwaitingDigest = false;
        _digest = message.Objects;
        _digestIndex = 0;
        _isLastDigest = message.AtEnd;
        if (message.Objects.Count > 0)
        {
            _digestUpTo = message.Objects[^1].Object;
        }

        Advance();
    }

    public void OnRemoveReply(BackfillRemoveReply message)
    {
        if (!_removals.Remove(message.Sequence, out PendingRemoval removal))
        {
            return;
        }

        foreach (ObjectId id in removal.Objects)
        {
            CompleteObject(id);
            _locks.RetryWaiting(id);
        }

        Advance();
    }

    public void OnProgressReply(BackfillProgressReply message)
    {
        if (_target.Info.LastBackfill.CompareTo(message.LastBackfill) < 0)
        {
            _target.SetLastBackfill(message.LastBackfill);
        }

        if (message.LastBackfill.IsComplete && !IsFinished)
        {
            IsFinished = true;
            _pg.ReevaluateRecovery();
        }
    }

    public void OnTick()
    {
        if (_isAwaitingDigest && IsOverdue(_scanSentAtMs))
        {
            RequestNextDigest();
        }

        if (_hasReportedCompletion && IsOverdue(_progressSentAtMs))
        {
            SendProgress();
        }

        foreach (var (sequence, removal) in _removals.ToArray())
        {
            if (IsOverdue(removal.SentAtMs))
            {
                SendRemoval(sequence, removal.Objects);
            }
        }
    }

    private bool IsOverdue(long sentAtMs) => _pg.NowMs - sentAtMs >= _pg.Options.ResendMs;

    /// <summary>
    /// Starts pushing a local object, unless the target has the same version or the scan must wait. The result is
    /// <c>Passed</c> if the scan can move on to the next object.
    /// </summary>
    /// <param name="local">The object, with its version on the primary.</param>
    /// <param name="targetVersion">The version that the target has, or null if it does not have the object.</param>
    private ScanStep BackfillObject(ObjectVersion local, Eversion? targetVersion)
    {
        ObjectId id = local.Object;

        // Pushing the object's clones to another replica may take a long time, so writes are not blocked meanwhile.
        if (_recoveryManager.IsPushingClones(id))
        {
            return ScanStep.MustWait;
        }

        // Setting _blockedOn holds back new writes to the object, which might otherwise never become idle.
        bool isBusy = !_locks.IsQuiesced(id) || _recoveryManager.IsActive(id) || _pg.Missing.Contains(id);
        if (isBusy)
        {
            _blockedOn = id;
            return ScanStep.MustWait;
        }

        if (targetVersion == local.Version)
        {
            PassIdenticalObject(id);
            return ScanStep.Passed;
        }

        // If there are many clones, they are pushed first. The scan then returns to the object to push its head.
        Eversion since = targetVersion ?? Eversion.Zero;
        bool hasStartedClonePush = TryStartClonePush(id, since);
        if (hasStartedClonePush)
        {
            return ScanStep.MustWait;
        }

        PassAndPushObject(local, since);
        return ScanStep.Passed;
    }

    private void PassIdenticalObject(ObjectId id)
    {
        MarkScanned(BackfillCursor.FromObject(id));
        BackfilledCount++;
    }

    private void PassAndPushObject(ObjectVersion local, Eversion since)
    {
        ObjectId id = local.Object;
        MarkScanned(BackfillCursor.FromObject(id));
        _objectsInFlight.Add(id);
        _recoveryManager.StartPush(id, since, [_target.Id], succeeded => OnPushed(local, succeeded));
    }

    private void OnPushed(ObjectVersion local, bool succeeded)
    {
        ObjectId id = local.Object;
        if (!succeeded)
        {
            // The local copy is unreadable. The primary first recovers the object from another replica, then pushes it
            // to the target like any missing object.
            _target.Missing!.Set(new MissingItem(id, Need: local.Version, Have: Eversion.Zero));
            CompleteObject(id);
            _scheduler.MarkLocalCopyMissing(id);
            return;
        }

        BackfilledCount++;
        CompleteObject(id);
        _locks.RetryWaiting(id);
        Advance();
        _manager.OnObjectQuiesced(id);
    }

    /// <summary>
    /// Pushes the object's clones. The cursor has not passed the object yet, so in the meantime the target only logs
    /// writes to it.
    /// </summary>
    /// <returns>False if the clones are to be sent together with the head instead.</returns>
    private bool TryStartClonePush(ObjectId id, Eversion since)
    {
        // The flag is set first, because the push may end, and clear it, before the call returns.
        _isPushingClones = true;
        bool isStarted = _recoveryManager.TryStartClonePush(id, since, [_target.Id], version =>
            OnClonesPushed(id, version)
        );
        if (!isStarted)
        {
            _isPushingClones = false;
        }

        return isStarted;
    }

    /// <summary>
    /// Records the version as if the target's scan had listed it, because the object may be removed locally before
    /// backfill returns to it.
    /// </summary>
    private void OnClonesPushed(ObjectId id, Eversion pushedVersion)
    {
        _isPushingClones = false;

        IEnumerable<ObjectVersion> laterObjects = _digest.Skip(_digestIndex).Where(o => !o.Object.Equals(id));
        _digest = [new ObjectVersion(id, pushedVersion), .. laterObjects];
        _digestIndex = 0;

        // The local copy may have been found to be corrupt, and clients may be waiting for it.
        _scheduler.OnQuiesced(id);

        // All tasks continue, because another target may be waiting for the same object.
        _manager.Advance();
    }

    /// <summary>Removes an object from the target that the primary does not have.</summary>
    /// <returns>
    /// <see cref="ScanStep.MustWait"/> if the local removal is not committed yet, and may still be rolled back.
    /// </returns>
    private ScanStep RemoveOnTarget(ObjectId id)
    {
        if (!_locks.IsQuiesced(id))
        {
            _blockedOn = id;
            return ScanStep.MustWait;
        }

        MarkScanned(BackfillCursor.FromObject(id));
        _objectsInFlight.Add(id);
        _removalSequence++;
        SendRemoval(_removalSequence, [id]);
        return ScanStep.Passed;
    }

    private void SendRemoval(ulong sequence, IReadOnlyList<ObjectId> objects)
    {
        _removals[sequence] = new PendingRemoval(objects, _pg.NowMs);
        _pg.Send(_target.Id, new BackfillRemove(objects, sequence) { Pg = _pg.Id, Epoch = _pg.Map.Epoch });
    }

    private void RequestNextDigest()
    {
        _isAwaitingDigest = true;
        _scanSentAtMs = _pg.NowMs;
        var scan = new BackfillScan(_digestUpTo, _pg.Options.MaxBackfillScan) { Pg = _pg.Id, Epoch = _pg.Map.Epoch };
        _pg.Send(_target.Id, scan);
    }

    /// <summary>Moves the scan position. From now on, the target receives the writes to objects up to it.</summary>
    private void MarkScanned(BackfillCursor cursor)
    {
        _target.SetLastBackfillStarted(cursor);
        if (cursor.Last is not null)
        {
            _scannedNotCompleted.Enqueue(cursor.Last);
        }
    }

    private void CompleteObject(ObjectId id)
    {
        _objectsInFlight.Remove(id);
        UpdateProgress();
    }

    /// <summary>
    /// Moves the completed position over the scanned objects that the target now has, and reports it to the target
    /// periodically and at the end.
    /// </summary>
    private void UpdateProgress()
    {
        // The completed position must not pass an object that the target still lacks. If the backfill were interrupted,
        // the target would be assumed to have every object up to that position.
        while (_scannedNotCompleted.TryPeek(out ObjectId? next) && IsCompleteOnTarget(next))
        {
            _scannedNotCompleted.Dequeue();
            _completedUpTo = BackfillCursor.FromObject(next);
            _completedSinceReport++;
        }

        // LastBackfillStarted is the scan's position, which is complete once the scan has passed the last object.
        bool isEverythingComplete = _target.LastBackfillStarted.IsComplete && _scannedNotCompleted.Count == 0;
        if (isEverythingComplete && !_hasReportedCompletion)
        {
            _hasReportedCompletion = true;
            _completedUpTo = BackfillCursor.Complete;
            SendProgress();
            return;
        }

        // The target stores each reported position, so that an interrupted backfill can resume from it.
        bool isCheckpointDue = _completedSinceReport >= _pg.Options.BackfillCheckpointObjects;
        if (isCheckpointDue && _completedUpTo.CompareTo(_reportedUpTo) > 0)
        {
            SendProgress();
        }
    }

    private bool IsCompleteOnTarget(ObjectId id) => !_objectsInFlight.Contains(id) && !_target.Missing!.Contains(id);

    private void SendProgress()
    {
        _completedSinceReport = 0;
        _reportedUpTo = _completedUpTo;
        _progressSentAtMs = _pg.NowMs;
        var progress = new BackfillProgress(_completedUpTo, _pg.ObjectCount, _pg.Bytes)
        {
            Pg = _pg.Id,
            Epoch = _pg.Map.Epoch,
        };
        _pg.Send(_target.Id, progress);
    }

    private readonly record struct PendingRemoval(IReadOnlyList<ObjectId> Objects, long SentAtMs);

    /// <summary>An object, and its version on each side. The version is null on a side that lacks it.</summary>
    private sealed record ScanItem(ObjectId Id, Eversion? PrimaryVersion, Eversion? TargetVersion)
    {
        public static ScanItem OnlyOnPrimary(ObjectVersion listed) =>
            new(listed.Object, PrimaryVersion: listed.Version, TargetVersion: null);

        public static ScanItem OnlyOnTarget(ObjectVersion listed) =>
            new(listed.Object, PrimaryVersion: null, TargetVersion: listed.Version);

        /// <summary>
        /// Returns the earlier of the two sides' next objects. Both lists are sorted, so unless the objects are the
        /// same, the other side lacks it.
        /// </summary>
        public static ScanItem First(ObjectVersion onPrimary, ObjectVersion onTarget) =>
            onPrimary.Object.CompareTo(onTarget.Object) switch
            {
                < 0 => OnlyOnPrimary(onPrimary),
                > 0 => OnlyOnTarget(onTarget),
                _ => new ScanItem(onPrimary.Object, onPrimary.Version, onTarget.Version),
            };
    }

    /// <summary>A batch of the local objects, in order, and the scan's position in it.</summary>
    private sealed class LocalBatch(IReadOnlyList<(ObjectId Id, ObjectStat Stat)> objects)
    {
        private int _index;

        /// <summary>The next object to scan, or null at the end of the batch.</summary>
        public ObjectVersion? Current =>
            _index < objects.Count ? new ObjectVersion(objects[_index].Id, objects[_index].Stat.Version) : null;

        /// <summary>Whether the batch is used up and was full, so that more objects may follow it.</summary>
        public bool NeedsNextBatch => _index == objects.Count && objects.Count >= ListBatch;

        public void MoveNext() => _index++;
    }
}

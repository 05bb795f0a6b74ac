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
/// to which backfill is complete (<c>last_backfill</c>).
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
    private readonly Queue<ObjectId> _scanned = [];
    private readonly SortedSet<ObjectId> _outstanding = [];
    private readonly SortedDictionary<ulong, (IReadOnlyList<ObjectId> Objects, long SentAtMs)> _removals = [];
    private IReadOnlyList<ObjectVersion> _digest = [];
    private int _digestIndex;
    private bool _digestAtEnd;
    private ObjectId? _digestUpTo;
    private bool _isScanning;
    private long _scanSentAtMs;
    private BackfillCursor _completedUpTo;
    private BackfillCursor _reportedUpTo;
    private int _completedSinceReport;
    private bool _isFinishing;
    private long _finishSentAtMs;
    private ulong _removalSequence;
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
        (_pg, _locks, _writeReplicator, _recoveryManager, _scheduler, _manager, _target) = (
            pg,
            locks,
            writeReplicator,
            recoveryManager,
            scheduler,
            manager,
            target
        );
        _completedUpTo = _reportedUpTo = target.Info.LastBackfill;
        target.SetLastBackfillStarted(_completedUpTo);
        _digestUpTo = _completedUpTo.Last;
    }

    public PeerId Osd => _target.Id;

    public bool IsFinished { get; private set; }

    /// <summary>The number of objects that were copied or found to be identical.</summary>
    public long BackfilledCount { get; private set; }

    public void Advance()
    {
        if (IsFinished || _isFinishing || _isScanning || _isPushingClones || !_manager.CanContinue)
        {
            return;
        }

        if (_target.LastBackfillStarted.IsComplete)
        {
            UpdateProgress(); // An object that could not be sent during the scan may have been recovered since.
            return;
        }

        if (_writeReplicator.LastWriteInput == _pg.InputSerial)
        {
            _pg.WakeAt(_pg.NowMs); // The write is not visible in the catalog yet.
            return;
        }

        ObjectId? wasBlockedOn = _blockedOn;
        _blockedOn = null;
        AdvanceScan();
        if (wasBlockedOn is not null && !wasBlockedOn.Equals(_blockedOn))
        {
            _locks.RetryWaiting(wasBlockedOn);
        }
    }

    private void AdvanceScan()
    {
        var localObjects = _pg.Catalog.ListObjects(_pg.Id, _target.LastBackfillStarted.Last, ListBatch);
        int index = 0;
        bool localAtEnd = localObjects.Count < ListBatch;
        while (_outstanding.Count < _pg.Options.RecoveryMaxActive)
        {
            if (_digestIndex == _digest.Count && !_digestAtEnd)
            {
                RequestScan();
                return;
            }

            if (index == localObjects.Count && !localAtEnd)
            {
                localObjects = _pg.Catalog.ListObjects(_pg.Id, _target.LastBackfillStarted.Last, ListBatch);
                index = 0;
                localAtEnd = localObjects.Count < ListBatch;
            }

            ObjectVersion? remote = _digestIndex < _digest.Count ? _digest[_digestIndex] : null;
            ObjectVersion? local =
                index < localObjects.Count
                    ? new ObjectVersion(localObjects[index].Id, localObjects[index].Stat.Version)
                    : null;
            if (FindUncommittedRemoval(remote?.Object, local?.Object) is { } removed)
            {
                _blockedOn = removed;
                break;
            }

            if (remote is null && local is null)
            {
                MarkScanned(BackfillCursor.Complete);
                UpdateProgress();
                return;
            }

            int comparison =
                local is null ? 1
                : remote is null ? -1
                : local.Value.Object.CompareTo(remote.Value.Object);
            if (comparison <= 0 && !TryBackfillObject(local!.Value, comparison == 0 ? remote : null))
            {
                break;
            }

            if (comparison > 0 && !TryRemoveOnTarget(remote!.Value.Object))
            {
                break;
            }

            index += comparison <= 0 ? 1 : 0;
            _digestIndex += comparison >= 0 ? 1 : 0;
        }

        UpdateProgress();
    }

    /// <summary>
    /// Finds an object before the next one that has a removal in flight. Neither side lists such an object, and the
    /// target may not have received the removal yet. If the target's last_backfill advanced past it and the removal
    /// were rolled back, the target would not know that the object is missing.
    /// </summary>
    private ObjectId? FindUncommittedRemoval(ObjectId? remote, ObjectId? local)
    {
        ObjectId? next = remote is null || (local is not null && local.CompareTo(remote) < 0) ? local : remote;
        return _locks.FindFirstUncommitted(id =>
            !_target.LastBackfillStarted.Covers(id) && (next is null || id.CompareTo(next) < 0)
        );
    }

    /// <summary>
    /// Whether writes to the object must wait for backfill. That is the case while it is being pushed to or removed
    /// from the target, and when it is next and is waiting for in-flight writes; otherwise an object that is written
    /// continuously would never be pushed.
    /// </summary>
    public bool IsBackfilling(ObjectId id) =>
        (_outstanding.Count > 0 && _outstanding.Contains(id)) || (_blockedOn is not null && _blockedOn.Equals(id));

    /// <summary>Unblocks writes to the next object, because backfill will not start anything for a while.</summary>
    public void Pause()
    {
        if (_blockedOn is { } id)
        {
            _blockedOn = null;
            _locks.RetryWaiting(id);
        }
    }

    public void OnQuiesced(ObjectId id)
    {
        if (_blockedOn is not null && _blockedOn.Equals(id))
        {
            Advance();
        }
    }

    public void OnDigest(BackfillDigest message)
    {
        if (!_isScanning || !Equals(message.After, _digestUpTo))
        {
            return;
        }

        _isScanning = false;
        _digest = message.Objects;
        _digestIndex = 0;
        _digestAtEnd = message.AtEnd;
        _digestUpTo = message.Objects.Count > 0 ? message.Objects[^1].Object : _digestUpTo;
        Advance();
    }

    public void OnRemoveReply(BackfillRemoveReply message)
    {
        if (_removals.Remove(message.Sequence, out var removal))
        {
            foreach (ObjectId id in removal.Objects)
            {
                CompleteObject(id);
                _locks.RetryWaiting(id);
            }

            Advance();
        }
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
        if (_isScanning && IsOverdue(_scanSentAtMs))
        {
            RequestScan();
        }

        if (_isFinishing && IsOverdue(_finishSentAtMs))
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

    /// <returns>False if backfill must wait until the object has no writes in flight.</returns>
    private bool TryBackfillObject(ObjectVersion local, ObjectVersion? remote)
    {
        if (_recoveryManager.IsPushingClones(local.Object))
        {
            // Its clones are being pushed to another replica. That may take a long time, so do not block writes.
            return false;
        }

        if (
            !_locks.IsQuiesced(local.Object)
            || _recoveryManager.IsActive(local.Object)
            || _pg.Missing.Contains(local.Object)
        )
        {
            _blockedOn = local.Object;
            return false;
        }

        Eversion since = remote?.Version ?? Eversion.Zero;
        if (remote?.Version != local.Version && TryPushClones(local.Object, since))
        {
            return false;
        }

        MarkScanned(BackfillCursor.FromObject(local.Object));
        if (remote?.Version == local.Version)
        {
            BackfilledCount++;
            return true;
        }

        _outstanding.Add(local.Object);
        _recoveryManager.StartPush(local.Object, since, [_target.Id], done =>
        {
            if (done)
            {
                BackfilledCount++;
                CompleteObject(local.Object);
                _locks.RetryWaiting(local.Object);
                Advance();
                _manager.OnObjectQuiesced(local.Object);
            }
            else
            {
                // The primary first recovers the object from another replica, then pushes it to the target like any
                // missing object.
                _target.Missing!.Set(new MissingItem(local.Object, local.Version, Eversion.Zero));
                CompleteObject(local.Object);
                _scheduler.MarkLocalCopyMissing(local.Object);
            }
        });
        return true;
    }

    /// <summary>
    /// Pushes the object's clones. The cursor has not passed the object yet, so in the meantime the target only logs
    /// writes to it.
    /// </summary>
    private bool TryPushClones(ObjectId id, Eversion since)
    {
        _isPushingClones = true;
        if (_recoveryManager.TryStartClonePush(id, since, [_target.Id], has => OnClonesPushed(id, has)))
        {
            return true;
        }

        _isPushingClones = false;
        return false;
    }

    /// <summary>
    /// Records the version as if the target's scan had listed it, because the object may be removed locally before
    /// backfill returns to it.
    /// </summary>
    private void OnClonesPushed(ObjectId id, Eversion pushedVersion)
    {
        _isPushingClones = false;
        _digest =
        [
            new ObjectVersion(id, pushedVersion),
            .. _digest.Skip(_digestIndex).Where(o => !o.Object.Equals(id)),
        ];
        _digestIndex = 0;

        // The local copy may have been found to be corrupt, and clients may be waiting for it.
        _scheduler.OnQuiesced(id);
        _manager.Advance(); // Another target may be waiting for the same object.
    }

    /// <returns>
    /// False if backfill must wait, because the local removal is not committed yet and may still be rolled back.
    /// </returns>
    private bool TryRemoveOnTarget(ObjectId id)
    {
        if (!_locks.IsQuiesced(id))
        {
            _blockedOn = id;
            return false;
        }

        MarkScanned(BackfillCursor.FromObject(id));
        _outstanding.Add(id);
        SendRemoval(++_removalSequence, [id]);
        return true;
    }

    private void SendRemoval(ulong sequence, IReadOnlyList<ObjectId> objects)
    {
        _removals[sequence] = (objects, _pg.NowMs);
        _pg.Send(_target.Id, new BackfillRemove(objects, sequence) { Pg = _pg.Id, Epoch = _pg.Map.Epoch });
    }

    private void RequestScan()
    {
        _isScanning = true;
        _scanSentAtMs = _pg.NowMs;
        _pg.Send(
            _target.Id,
            new BackfillScan(_digestUpTo, _pg.Options.MaxBackfillScan) { Pg = _pg.Id, Epoch = _pg.Map.Epoch }
        );
    }

    private void MarkScanned(BackfillCursor cursor)
    {
        _target.SetLastBackfillStarted(cursor);
        if (cursor.Last is { } id)
        {
            _scanned.Enqueue(id);
        }
    }

    private void CompleteObject(ObjectId id)
    {
        _outstanding.Remove(id);
        UpdateProgress();
    }

    private void UpdateProgress()
    {
        // The cursor must not pass an object that the target is still missing; otherwise the target would not know that
        // it is missing after this interval.
        while (_scanned.TryPeek(out ObjectId? next) && !_outstanding.Contains(next) && !_target.Missing!.Contains(next))
        {
            _completedUpTo = BackfillCursor.FromObject(_scanned.Dequeue());
            _completedSinceReport++;
        }

        if (_target.LastBackfillStarted.IsComplete && _scanned.Count == 0 && !_isFinishing)
        {
            _isFinishing = true;
            _completedUpTo = BackfillCursor.Complete;
            SendProgress();
        }
        else if (
            _completedSinceReport >= _pg.Options.BackfillCheckpointObjects
            && _completedUpTo.CompareTo(_reportedUpTo) > 0
        )
        {
            SendProgress();
        }
    }

    private void SendProgress()
    {
        _completedSinceReport = 0;
        _reportedUpTo = _completedUpTo;
        _finishSentAtMs = _pg.NowMs;
        _pg.Send(
            _target.Id,
            new BackfillProgress(_completedUpTo, _pg.ObjectCount, _pg.Bytes) { Pg = _pg.Id, Epoch = _pg.Map.Epoch }
        );
    }
}

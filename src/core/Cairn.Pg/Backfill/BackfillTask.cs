using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Gates;
using Cairn.Pg.Info;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Backfill;

/// <summary>
/// Fills one copy by an ordered scan: compares what it holds with what is here, object by object, sends what differs and removes what
/// is gone. Up to the object it has looked at, the target gets writes; beyond, only their log entries.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Backfill". The local objects are listed again at each step, so no write can slip in between the scan and
/// the copy. The target's own list can't change beyond the cursor. The target stores the position up to which everything is done
/// (<c>last_backfill</c>).
/// </remarks>
internal sealed class BackfillTask
{
    private const int ListBatch = 64;

    private readonly PgContext _pg;
    private readonly ObjectGates _gates;
    private readonly Replication _replication;
    private readonly ObjectRecoveries _recoveries;
    private readonly RecoveryOrder _order;
    private readonly BackfillTasks _all;
    private readonly Peer _target;
    private readonly Queue<ObjectId> _looked = [];
    private readonly SortedSet<ObjectId> _outstanding = [];
    private readonly SortedDictionary<ulong, (IReadOnlyList<ObjectId> Objects, long SentAtMs)> _removals = [];
    private IReadOnlyList<ObjectVersion> _digest = [];
    private int _digestIndex;
    private bool _digestAtEnd;
    private ObjectId? _digestUpTo;
    private bool _scanning;
    private long _scanSentAtMs;
    private BackfillCursor _done;
    private BackfillCursor _toldDone;
    private int _doneSinceTold;
    private bool _finishing;
    private long _finishSentAtMs;
    private ulong _removalSequence;
    private ObjectId? _waitsFor;
    private bool _isSendingPast;

    /// <summary>Resumes at the target's stored position. Objects that were scanned beyond it are scanned again.</summary>
    public BackfillTask(
        PgContext pg, ObjectGates gates, Replication replication, ObjectRecoveries recoveries, RecoveryOrder order, BackfillTasks all,
        Peer target)
    {
        (_pg, _gates, _replication, _recoveries, _order, _all, _target) = (pg, gates, replication, recoveries, order, all, target);
        _done = _toldDone = target.Info.LastBackfill;
        target.Look(_done);
        _digestUpTo = _done.Last;
    }

    public OsdId Osd => _target.Osd;

    public bool IsFinished { get; private set; }

    /// <summary>The number of objects that were copied or found to be identical.</summary>
    public long ObjectsDone { get; private set; }

    public void Step()
    {
        if (IsFinished || _finishing || _scanning || _isSendingPast || !_all.MayGoOn)
        {
            return;
        }

        if (_target.BackfillStarted.IsComplete)
        {
            Settle(); // An object that could not be sent during the scan may have been recovered since.
            return;
        }

        if (_replication.SubmittedIn == _pg.InputSerial)
        {
            _pg.WakeAt(_pg.NowMs); // The catalog doesn't show that write yet.
            return;
        }

        ObjectId? waitedFor = _waitsFor;
        _waitsFor = null;
        LookFurther();
        if (waitedFor is not null && !waitedFor.Equals(_waitsFor))
        {
            _gates.OnFree(waitedFor);
        }
    }

    private void LookFurther()
    {
        var here = _pg.Catalog.ListObjects(_pg.Id, _target.BackfillStarted.Last, ListBatch);
        int index = 0;
        bool hereAtEnd = here.Count < ListBatch;
        while (_outstanding.Count < _pg.Options.RecoveryMaxActive)
        {
            if (_digestIndex == _digest.Count && !_digestAtEnd)
            {
                Scan();
                return;
            }

            if (index == here.Count && !hereAtEnd)
            {
                here = _pg.Catalog.ListObjects(_pg.Id, _target.BackfillStarted.Last, ListBatch);
                index = 0;
                hereAtEnd = here.Count < ListBatch;
            }

            ObjectVersion? there = _digestIndex < _digest.Count ? _digest[_digestIndex] : null;
            ObjectVersion? ours = index < here.Count ? new ObjectVersion(here[index].Id, here[index].Stat.Version) : null;
            if (FindRemovedBefore(there?.Object, ours?.Object) is { } removed)
            {
                _waitsFor = removed;
                break;
            }

            if (there is null && ours is null)
            {
                Look(BackfillCursor.Complete);
                Settle();
                return;
            }

            int order = ours is null ? 1 : there is null ? -1 : ours.Value.Object.CompareTo(there.Value.Object);
            if (order <= 0 && !TryTake(ours!.Value, order == 0 ? there : null))
            {
                break;
            }

            if (order > 0 && !TryRemoveThere(there!.Value.Object))
            {
                break;
            }

            index += order <= 0 ? 1 : 0;
            _digestIndex += order >= 0 ? 1 : 0;
        }

        Settle();
    }

    /// <summary>
    /// Nobody lists an object that is being removed, here or there, and the target may not have heard of that yet. Once it is told that it
    /// has all up to behind there, it would not know to lack the object if the removal is undone.
    /// </summary>
    private ObjectId? FindRemovedBefore(ObjectId? there, ObjectId? ours)
    {
        ObjectId? next = there is null || (ours is not null && ours.CompareTo(there) < 0) ? ours : there;
        return _gates.FirstWritten(id => !_target.BackfillStarted.Covers(id) && (next is null || id.CompareTo(next) < 0));
    }

    /// <summary>
    /// The object is being copied or removed there: a write would get in between. Or it is next, once the writes under way are done:
    /// new ones wait, or one that is always being written would never be copied.
    /// </summary>
    public bool IsBusyWith(ObjectId id) =>
        (_outstanding.Count > 0 && _outstanding.Contains(id)) || (_waitsFor is not null && _waitsFor.Equals(id));

    /// <summary>Unblocks the object that is next in line: backfill starts nothing for a while, so writes should not wait for it.</summary>
    public void Pause()
    {
        if (_waitsFor is { } id)
        {
            _waitsFor = null;
            _gates.OnFree(id);
        }
    }

    public void OnQuiet(ObjectId id)
    {
        if (_waitsFor is not null && _waitsFor.Equals(id))
        {
            Step();
        }
    }

    public void OnDigest(BackfillDigest message)
    {
        if (!_scanning || !Equals(message.After, _digestUpTo))
        {
            return;
        }

        _scanning = false;
        _digest = message.Objects;
        _digestIndex = 0;
        _digestAtEnd = message.AtEnd;
        _digestUpTo = message.Objects.Count > 0 ? message.Objects[^1].Object : _digestUpTo;
        Step();
    }

    public void OnRemoved(BackfillRemoveReply message)
    {
        if (_removals.Remove(message.Sequence, out var removal))
        {
            foreach (ObjectId id in removal.Objects)
            {
                Finish(id);
                _gates.OnFree(id);
            }

            Step();
        }
    }

    public void OnProgressReply(BackfillProgressReply message)
    {
        if (_target.Info.LastBackfill.CompareTo(message.LastBackfill) < 0)
        {
            _target.Fill(message.LastBackfill);
        }

        if (message.LastBackfill.IsComplete && !IsFinished)
        {
            IsFinished = true;
            _pg.Reconsider();
        }
    }

    public void OnTick()
    {
        if (_scanning && IsOverdue(_scanSentAtMs))
        {
            Scan();
        }

        if (_finishing && IsOverdue(_finishSentAtMs))
        {
            TellDone();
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

    /// <returns>False if it must wait until the object is quiet.</returns>
    private bool TryTake(ObjectVersion ours, ObjectVersion? there)
    {
        if (_recoveries.IsSendingPast(ours.Object))
        {
            return false; // They are being sent to another copy. That may take long, and writes must not wait for it.
        }

        if (!_gates.IsQuiet(ours.Object) || _recoveries.IsActive(ours.Object) || _pg.Missing.Contains(ours.Object))
        {
            _waitsFor = ours.Object;
            return false;
        }

        Eversion since = _target.Knows >= PgProtocol.Changes ? there?.Version ?? Eversion.Zero : Eversion.Zero;
        if (there?.Version != ours.Version && TrySendPast(ours.Object, since))
        {
            return false;
        }

        Look(BackfillCursor.At(ours.Object));
        if (there?.Version == ours.Version)
        {
            ObjectsDone++;
            return true;
        }

        _outstanding.Add(ours.Object);
        _recoveries.StartPush(ours.Object, since, [_target.Osd], done =>
        {
            if (done)
            {
                ObjectsDone++;
                Finish(ours.Object);
                _gates.OnFree(ours.Object);
                Step();
                _all.OnQuiet(ours.Object);
            }
            else
            {
                // The primary first recovers the object from another copy, then pushes it to the target like any missing object.
                _target.Missing!.Set(new MissingItem(ours.Object, ours.Version, Eversion.Zero));
                Finish(ours.Object);
                _order.LoseOwnCopy(ours.Object);
            }
        });
        return true;
    }

    /// <summary>
    /// Sends the object's older states. The cursor has not passed the object yet, so the target only logs writes to it meanwhile.
    /// </summary>
    private bool TrySendPast(ObjectId id, Eversion since)
    {
        _isSendingPast = true;
        if (_recoveries.TryStartPast(id, since, [_target.Osd], has => OnPastSent(id, has)))
        {
            return true;
        }

        _isSendingPast = false;
        return false;
    }

    /// <summary>
    /// Records the version as if the target's scan had listed it, because the object may be removed here before its turn comes again.
    /// </summary>
    private void OnPastSent(ObjectId id, Eversion has)
    {
        _isSendingPast = false;
        _digest = [new ObjectVersion(id, has), .. _digest.Skip(_digestIndex).Where(o => !o.Object.Equals(id))];
        _digestIndex = 0;
        _order.OnQuiet(id); // The local copy may have turned out bad, with clients waiting for it.
        _all.Step(); // Another target may be waiting for the same object.
    }

    /// <returns>False if it must wait: the write that removes the object here is not committed, and may still be undone.</returns>
    private bool TryRemoveThere(ObjectId id)
    {
        if (!_gates.IsQuiet(id))
        {
            _waitsFor = id;
            return false;
        }

        Look(BackfillCursor.At(id));
        _outstanding.Add(id);
        SendRemoval(++_removalSequence, [id]);
        return true;
    }

    private void SendRemoval(ulong sequence, IReadOnlyList<ObjectId> objects)
    {
        _removals[sequence] = (objects, _pg.NowMs);
        _pg.Send(_target.Osd, new BackfillRemove(objects, sequence) { Pg = _pg.Id, Epoch = _pg.Map.Epoch });
    }

    private void Scan()
    {
        _scanning = true;
        _scanSentAtMs = _pg.NowMs;
        _pg.Send(_target.Osd, new BackfillScan(_digestUpTo, _pg.Options.BackfillScanMax) { Pg = _pg.Id, Epoch = _pg.Map.Epoch });
    }

    private void Look(BackfillCursor cursor)
    {
        _target.Look(cursor);
        if (cursor.Last is { } id)
        {
            _looked.Enqueue(id);
        }
    }

    private void Finish(ObjectId id)
    {
        _outstanding.Remove(id);
        Settle();
    }

    private void Settle()
    {
        // The cursor must not pass an object that the target still lacks: after this interval the target would not know that it is missing.
        while (_looked.TryPeek(out ObjectId? next) && !_outstanding.Contains(next) && !_target.Missing!.Contains(next))
        {
            _done = BackfillCursor.At(_looked.Dequeue());
            _doneSinceTold++;
        }

        if (_target.BackfillStarted.IsComplete && _looked.Count == 0 && !_finishing)
        {
            _finishing = true;
            _done = BackfillCursor.Complete;
            TellDone();
        }
        else if (_doneSinceTold >= _pg.Options.BackfillNoteEvery && _done.CompareTo(_toldDone) > 0)
        {
            TellDone();
        }
    }

    private void TellDone()
    {
        _doneSinceTold = 0;
        _toldDone = _done;
        _finishSentAtMs = _pg.NowMs;
        _pg.Send(_target.Osd, new BackfillProgress(_done, _pg.ObjectCount, _pg.Bytes) { Pg = _pg.Id, Epoch = _pg.Map.Epoch });
    }
}

using Cairn.Maps;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Healing;
using Cairn.Pg.Log;
using Cairn.Pg.Reservations;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Removal;

/// <summary>
/// Removes the objects of namespaces that are to go, and older states of objects that no live snapshot shows, as the map says: a few at a
/// time, as ordinary writes, with pauses that leave the disks to others. One walk through the PG serves all of them. A new interval, or
/// another primary, begins it anew; what is gone stays gone.
/// </summary>
/// <remarks>The idea is from Ceph's snapshot trimming, where PGs also take turns (<c>osd_max_trimming_pgs</c>).</remarks>
internal sealed class Clearing(PgContext pg, ObjectGates gates, Replication replication, RecoveryProgress progress)
{
    /// <summary>The most objects examined in one input, so that other PGs get their turn.</summary>
    private const int LookedAtMax = 256;

    /// <summary>The most objects removed in one batch.</summary>
    private const int RemovedMax = 16;

    /// <summary>The pause after a batch is this many times as long as the batch took.</summary>
    private const int PauseFactor = 3;

    /// <summary>Bounds the older states that one input examines and removes. An object may have a hundred thousand.</summary>
    private const int StatesMax = 1024;

    /// <summary>Older states removed at a time. Clients wait behind that on every copy, so it has to be over soon.</summary>
    private const int TrimmedAtATime = 64;

    /// <summary>
    /// Each removal begins by listing all states of its object. So of very many states it takes this part, up to <see cref="StatesMax"/>.
    /// </summary>
    private const int TrimmedPart = 16;

    private const long RetryMs = 1000;

    /// <summary>What can't be removed now may stay so for days, as long as it is unfound: looking for it again must cost next to nothing.
    /// </summary>
    private const int RetryFactor = 20;

    /// <summary>The epoch of the newest removal that the current scan covers; none if no scan is running.</summary>
    private Epoch _walksFor;

    private ObjectId? _lookedAtTo;
    private bool _isAtEnd;

    /// <summary>Whether the scan skipped objects because they were being recovered or read.</summary>
    private bool _hasLeftSome;

    private Eversion _awaited;
    private long _begunAtMs;
    private long _walkBegunAtMs;
    private long _goOnAtMs;
    private bool _isReserving;
    private bool _isReserved;

    /// <summary>Everything that maps up to this epoch marked for removal is gone from every copy of the PG.</summary>
    public Epoch DoneThrough { get; private set; }

    private bool IsSettled => replication.InFlightCount == 0 || replication.Committed >= _awaited;

    public void EndInterval()
    {
        _walksFor = Epoch.None;
        _awaited = default;
        _goOnAtMs = 0;
        Release();
    }

    public void OnReserved()
    {
        if (_isReserving)
        {
            _isReserved = true;
            GoOn();
        }
    }

    /// <summary>Continues the work. It is called on a new map, on a tick, and at the end of a pause.</summary>
    public void GoOn()
    {
        Epoch newest = pg.Map.NewestClearingIn(pg.Id.Pool);
        if (newest <= DoneThrough || !pg.IsActive || !pg.HasMinSize || pg.NowMs < _goOnAtMs || !IsSettled)
        {
            return;
        }

        if (!_isReserved)
        {
            Reserve();
            return;
        }

        // The catalog doesn't show a write of this input yet.
        if (replication.SubmittedIn == pg.InputSerial)
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        if (_walksFor == Epoch.None)
        {
            (_walksFor, _lookedAtTo, _isAtEnd, _hasLeftSome, _walkBegunAtMs) = (newest, null, false, false, pg.NowMs);
        }

        if (_isAtEnd)
        {
            Finish();
            return;
        }

        _begunAtMs = pg.NowMs;
        if (RemoveSome() == 0)
        {
            _awaited = _isAtEnd ? pg.Log.Head : _awaited; // Removals by other writers must be committed too.
            pg.WakeAt(pg.NowMs);
        }
    }

    private int RemoveSome()
    {
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> objects = pg.Catalog.ListObjects(pg.Id, _lookedAtTo, LookedAtMax);
        _isAtEnd = objects.Count < LookedAtMax;
        // The catalog does not list missing objects, and they may have been recovered by the end of the scan.
        bool areTrimmed = pg.Map.SnapshotTrims.ContainsKey(pg.Id.Pool);
        _hasLeftSome |= pg.Missing.Items.Any(m => areTrimmed || pg.Map.IsGoing(m.Object.Pool, m.Object.Namespace));
        int removed = 0;
        int states = 0;
        int trimmed = 0;
        foreach ((ObjectId id, ObjectStat stat) in objects)
        {
            if (removed == RemovedMax || states >= StatesMax || trimmed >= TrimmedAtATime)
            {
                _isAtEnd = false;
                break;
            }

            ObjectId? before = _lookedAtTo;
            _lookedAtTo = id;
            bool isGoing = pg.Map.IsGoing(id.Pool, id.Namespace);
            ObjectId[] unseen = isGoing || stat.Older == 0 ? [] : FindUnseen(id, ref states);
            if (!isGoing && unseen.Length == 0)
            {
                continue;
            }

            // No client can see the trimmed states, so trimming need not wait for an idle object. Some objects are never idle.
            bool isFree = isGoing ? gates.IsIdle(id) : gates.CanChangeBetween(id);
            if (isFree && !pg.Missing.Contains(id) && progress.CanClear(id))
            {
                int taken = Math.Min(unseen.Length, Math.Clamp(unseen.Length / TrimmedPart, TrimmedAtATime, StatesMax));
                if (isGoing)
                {
                    Remove(id, stat);
                }
                else
                {
                    Trim(id, stat, unseen[^taken..]);
                }

                removed++;
                trimmed += taken;
                if (taken < unseen.Length)
                {
                    (_lookedAtTo, _isAtEnd) = (before, false); // The next batch continues with this object.
                    break;
                }
            }
            else
            {
                _hasLeftSome = true;
            }
        }

        return removed;
    }

    /// <summary>Older states of an object that no live snapshot shows.</summary>
    /// <param name="looked">Is increased by the number of states examined.</param>
    private ObjectId[] FindUnseen(ObjectId id, ref int looked)
    {
        SnapshotSet live = pg.Map.SnapshotsOf(id.Pool, id.Namespace);
        (ObjectId Id, ObjectStat Stat)[] older = [.. ObjectStates.List(pg.Catalog, pg.Id, id).Skip(1)];
        looked += older.Length;
        return [.. older.Where(s => !live.HasWithin(s.Stat.Since, s.Id.Snapshot)).Select(static s => s.Id)];
    }

    private void Remove(ObjectId id, ObjectStat stat) => Submit(
        new LogEntry(LogEntryKind.Delete, id, replication.NextVersion, stat.Version, default, pg.Now.UnixMs),
        new StoreTransaction().Add(new RemoveObject(id)),
        stat.IsGone ? 0 : -1,
        -(long)stat.Size);

    /// <summary>
    /// All at once: one entry in the log. What marked that they were kept goes with the last of them.
    /// </summary>
    private void Trim(ObjectId id, ObjectStat stat, ObjectId[] unseen)
    {
        if (stat.IsGone && ObjectStates.List(pg.Catalog, pg.Id, id).Count() == unseen.Length + 1)
        {
            Remove(id, stat);
            return;
        }

        var entry = new LogEntry(LogEntryKind.Modify, id, replication.NextVersion, stat.Version, default, pg.Now.UnixMs)
        {
            Changes = new ObjectChanges([], hasXattrs: false, hasOmap: false),
        };
        var changes = new StoreTransaction();
        for (int i = unseen.Length - 1; i >= 0; i--)
        {
            changes.Add(new RemoveObject(unseen[i])); // Oldest first: each passes the data that newer states share on to the next.
        }

        Submit(entry, changes.Add(new SetVersion(id, entry.Version, stat.ModifiedUnixMs)), 0, 0);
    }

    private void Submit(LogEntry entry, StoreTransaction changes, long objectDelta, long byteDelta)
    {
        InFlightWrite write = replication.SubmitInternal(entry, changes, objectDelta, byteDelta);
        write.Then = OnRemoved;
        _awaited = entry.Version;
    }

    private void OnRemoved()
    {
        if (IsSettled)
        {
            _goOnAtMs = pg.NowMs + (PauseFactor * (pg.NowMs - _begunAtMs));
            pg.WakeAt(_goOnAtMs);
        }
    }

    private void Finish()
    {
        Release(); // The remaining objects may be unfound and wait for an admin. That must not hold up other PGs.
        if (!_hasLeftSome)
        {
            DoneThrough = _walksFor;
            pg.StatsChanged();
        }
        else
        {
            _goOnAtMs = pg.NowMs + Math.Max(RetryMs, RetryFactor * (pg.NowMs - _walkBegunAtMs));
        }

        _walksFor = Epoch.None;
        pg.WakeAt(Math.Max(pg.NowMs, _goOnAtMs));
    }

    private void Reserve()
    {
        if (!_isReserving)
        {
            _isReserving = true;
            pg.Effects.Add(new RequestReservation(ReservationSide.Removal, 0));
        }
    }

    private void Release()
    {
        if (_isReserving)
        {
            _isReserving = _isReserved = false;
            pg.Effects.Add(new ReleaseReservation(ReservationSide.Removal));
        }
    }
}

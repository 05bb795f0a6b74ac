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
/// <remarks>Source of the idea: Ceph's snapshot trimming, whose PGs take turns too (<c>osd_max_trimming_pgs</c>).</remarks>
internal sealed class Clearing(PgContext pg, ObjectGates gates, Replication replication, RecoveryProgress progress)
{
    /// <summary>Objects looked at in one input: other PGs must have their turn.</summary>
    private const int LookedAtMax = 256;

    /// <summary>Objects removed at a time.</summary>
    private const int RemovedMax = 16;

    /// <summary>A pause is so many times as long as the work before it.</summary>
    private const int PauseFactor = 3;

    /// <summary>Older states looked at in one input, and removed at a time: an object may have a hundred thousand.</summary>
    private const int StatesMax = 1024;

    private const long RetryMs = 1000;

    /// <summary>What can't be removed now may stay so for days, as long as it is unfound: looking for it again must cost next to nothing.
    /// </summary>
    private const int RetryFactor = 20;

    /// <summary>The newest removal that the present walk is about; none: there is no walk.</summary>
    private Epoch _walksFor;

    private ObjectId? _lookedAtTo;
    private bool _isAtEnd;

    /// <summary>Some could not be removed now: they are being recovered, or read.</summary>
    private bool _hasLeftSome;

    private Eversion _awaited;
    private long _begunAtMs;
    private long _walkBegunAtMs;
    private long _goOnAtMs;
    private bool _isReserving;
    private bool _isReserved;

    /// <summary>What was to go since an epoch up to this one is gone from the PG, on every copy.</summary>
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

    /// <summary>A new map, the time, or the end of a pause.</summary>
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
            _awaited = _isAtEnd ? pg.Log.Head : _awaited; // What others removed must last, too.
            pg.WakeAt(pg.NowMs);
        }
    }

    private int RemoveSome()
    {
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> objects = pg.Catalog.ListObjects(pg.Id, _lookedAtTo, LookedAtMax);
        _isAtEnd = objects.Count < LookedAtMax;
        // The catalog does not list what is missing here, and at the end of the walk it may be back.
        bool areTrimmed = pg.Map.SnapshotTrims.ContainsKey(pg.Id.Pool);
        _hasLeftSome |= pg.Missing.Items.Any(m => areTrimmed || pg.Map.IsGoing(m.Object.Pool, m.Object.Namespace));
        int removed = 0;
        int states = 0;
        foreach ((ObjectId id, ObjectStat stat) in objects)
        {
            if (removed == RemovedMax || states >= StatesMax)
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

            // What is trimmed nobody sees, so it can be in the middle of others' work: some objects are never idle.
            bool isFree = isGoing ? gates.IsIdle(id) : gates.CanChangeBetween(id);
            if (isFree && !pg.Missing.Contains(id) && progress.CanClear(id))
            {
                if (isGoing)
                {
                    Remove(id, stat);
                }
                else
                {
                    Trim(id, stat, unseen.Length > StatesMax ? unseen[^StatesMax..] : unseen);
                }

                removed++;
                if (unseen.Length > StatesMax)
                {
                    (_lookedAtTo, _isAtEnd) = (before, false); // The rest of them is next.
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
    /// <param name="looked">Grows by the states looked at.</param>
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
            changes.Add(new RemoveObject(unseen[i])); // The oldest first: each leaves what newer ones show to the next.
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
        Release(); // What is left may be unfound, and wait for an admin: other PGs are not to wait with it.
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

using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Backfill;
using Cairn.Pg.Copies;
using Cairn.Pg.Inputs;
using Cairn.Pg.Leases;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Recovery;
using Cairn.Pg.Reservations;
using Cairn.Pg.Scrub;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Healing;

/// <summary>
/// Takes an active PG to clean. Log-based recovery comes first (<see cref="RecoveryOrder"/>), then backfill (<see cref="BackfillTasks"/>).
/// Then the up set takes over (<see cref="ReturnToUpSet"/>), and strays are removed (<see cref="Cleanliness"/>). Work that moves data waits
/// for its reservations.
/// </summary>
/// <remarks>Source: Ceph documentation, "Recovery" and "Backfill".</remarks>
internal sealed class RecoveryProgress
{
    private readonly PgContext _pg;
    private readonly Replication _replication;
    private readonly ObjectSources _sources;
    private readonly ObjectRecoveries _recoveries;
    private readonly RecoveryOrder _order;
    private readonly BackfillTasks _backfills;
    private readonly Scrubber _scrub;
    private readonly ReturnToUpSet _return;
    private readonly Cleanliness _cleanliness;
    private readonly PrimaryReservations _reservations;
    private long _retryAtMs = long.MaxValue;

    public RecoveryProgress(
        PgContext pg,
        ReadLease lease,
        Replication replication,
        ObjectSources sources,
        ObjectRecoveries recoveries,
        RecoveryOrder order,
        BackfillTasks backfills,
        Scrubber scrub)
    {
        _pg = pg;
        _replication = replication;
        _sources = sources;
        _recoveries = recoveries;
        _order = order;
        _backfills = backfills;
        _scrub = scrub;
        _return = new ReturnToUpSet(pg);
        _cleanliness = new Cleanliness(pg, lease, replication, backfills, scrub);
        _reservations = new PrimaryReservations(pg, OnReserved, OnReservationLost);
    }

    public RecoveryWork Work { get; private set; }

    public bool IsReserved => _reservations.IsGranted;

    /// <summary>Whether backfill may start on more objects. It is false while backfill is held up.</summary>
    public bool MayBackfill => Work == RecoveryWork.Backfill && IsReserved;

    /// <summary>Whether a target is too full. The work is retried later.</summary>
    public bool IsTooFull { get; private set; }

    public bool IsForced { get; set; }

    public bool IsWaitingForFound { get; private set; }

    public void Start()
    {
        _sources.Discover();
        Evaluate();
    }

    public void EndInterval()
    {
        _reservations.EndInterval();
        _order.EndInterval();
        _backfills.EndInterval();
        _pg.IsClean = false;
        Work = RecoveryWork.None;
        IsTooFull = false;
        IsWaitingForFound = false;
        _retryAtMs = long.MaxValue;
    }

    public void OnActMap()
    {
        if (_recoveries.CancelPullsFromGone())
        {
            _sources.Discover();
            _order.RecoverUrgent();
        }

        Evaluate();
    }

    public void OnTick()
    {
        _reservations.OnTick();
        _backfills.OnTick();
        if (_pg.NowMs >= _retryAtMs)
        {
            _retryAtMs = long.MaxValue;
            IsTooFull = false;
        }

        if (IsWaitingForFound)
        {
            _sources.Discover();
        }

        Evaluate();
    }

    public void OnLocalGranted() => _reservations.OnLocalGranted();

    public void OnLocalRevoked() => _reservations.OnLost();

    public void OnRemoteGranted(OsdId from) => _reservations.OnRemoteGranted(from);

    public void OnRemoteRevoked() => _reservations.OnLost();

    public void OnRemoteRejected() => Postpone();

    public void OnRoom() => Evaluate();

    /// <summary>Called when a stray copy reports in. It may hold unfound objects, but once the PG is clean it is removed.</summary>
    public void OnStray(OsdId osd)
    {
        if (_pg.IsClean)
        {
            _cleanliness.RemoveStray(osd);
        }
        else
        {
            _sources.Discover();
        }
    }

    public void OnLogReply(OsdId from, PgLogReply message)
    {
        if (_sources.TryLearn(from, message))
        {
            _order.RecoverUrgent();
            Evaluate();
        }
    }

    /// <summary>Whether the object may be written now: it is not being copied or scrubbed, and enough copies have it.</summary>
    public bool CanWrite(ObjectId id)
    {
        return !_recoveries.Holds(id) && ReplicatedCopies.CanChange(_pg, id) && !_backfills.AreBusyWith(id) && !_scrub.Blocks(id);
    }

    /// <summary>
    /// Whether background removal may delete the object or one of its older states. It may not while they are being copied.
    /// </summary>
    public bool CanClear(ObjectId id) => CanWrite(id) && !_recoveries.IsSendingPast(id);

    /// <summary>Chooses the next kind of work, and starts as much of it as may run at once.</summary>
    public void Evaluate()
    {
        if (!_pg.IsActive)
        {
            return;
        }

        RecoveryWork work = NextWork();
        if (work != Work)
        {
            _pg.StatsChanged();
            _reservations.Release();
            Work = work;
            _backfills.Pause();
        }

        switch (Work)
        {
            // If a copy is full, running recoveries may be stuck, so don't wait for them.
            case RecoveryWork.Recovery when !IsTooFull && !_order.HasCandidates && (_recoveries.Count == 0 || IsAnyFull):
                Postpone();
                break;
            case RecoveryWork.Recovery or RecoveryWork.Backfill when !_reservations.IsWanted && !IsTooFull:
                Reserve();
                break;
            case RecoveryWork.Recovery when _reservations.IsGranted:
                _order.RecoverMore();
                break;
            case RecoveryWork.Backfill when _reservations.IsGranted:
                _backfills.Step();
                break;
            case RecoveryWork.WaitPgTemp:
                _return.Ask();
                break;
            case RecoveryWork.None when _cleanliness.TryMarkClean():
                _order.EndInterval();
                break;
            default:
                break;
        }
    }

    private bool IsAnyFull => _pg.Room == StoreRoom.Full || _replication.IsReplicaFull;

    private void Postpone()
    {
        IsTooFull = true;
        _retryAtMs = _pg.NowMs + _pg.Options.BackfillRetryMs;
        _reservations.OnLost();
        _pg.StatsChanged();
    }

    private RecoveryWork NextWork()
    {
        bool paused = _pg.Map.Flags.HasFlag(OsdMapFlags.NoRecover);
        IsWaitingForFound = false;
        if (!_pg.Missing.IsEmpty || _pg.Replicas.Any(o => _pg.Peers[o].Missing is { IsEmpty: false }))
        {
            _pg.IsClean = false;
            if (!_order.HasCandidates && _recoveries.Count == 0)
            {
                IsWaitingForFound = _sources.Unfound.Any();
                return IsWaitingForFound || paused ? RecoveryWork.None : RecoveryWork.Recovery; // Recovery: for copies that are full.
            }

            return paused ? RecoveryWork.None : RecoveryWork.Recovery;
        }

        if (_backfills.AreNeeded)
        {
            bool held = paused || _pg.Map.Flags.HasFlag(OsdMapFlags.NoBackfill)
                || (_pg.Map.Flags.HasFlag(OsdMapFlags.NoRebalance) && _pg.Interval.Acting.Length >= _pg.Pool.Size);
            return held ? RecoveryWork.None : RecoveryWork.Backfill;
        }

        return _return.IsNeeded ? RecoveryWork.WaitPgTemp : RecoveryWork.None;
    }

    private void Reserve()
    {
        bool isBackfill = Work == RecoveryWork.Backfill;
        int priority = IsForced ? ReservationPriority.Forced
            : !_pg.HasMinSize ? ReservationPriority.Inactive
            : !isBackfill ? ReservationPriority.Recovery
            : _pg.Interval.Acting.Length < _pg.Pool.Size ? ReservationPriority.DegradedBackfill : ReservationPriority.Backfill;
        _reservations.Request(
            priority,
            isBackfill,
            isBackfill
                ? _backfills.Unfilled
                : _pg.Replicas.Where(o => _pg.Peers[o].Missing is { IsEmpty: false } && !_replication.IsFull(o)));
    }

    private void OnReserved()
    {
        _pg.StatsChanged();
        if (Work == RecoveryWork.Backfill)
        {
            _backfills.Start();
        }

        Evaluate();
    }

    private void OnReservationLost()
    {
        _pg.StatsChanged();
        _backfills.Pause();
    }
}

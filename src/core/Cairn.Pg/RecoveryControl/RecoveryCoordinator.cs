using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Backfill;
using Cairn.Pg.Inputs;
using Cairn.Pg.Leases;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Recovery;
using Cairn.Pg.Reservations;
using Cairn.Pg.Scrub;
using Cairn.Pg.Writes;

namespace Cairn.Pg.RecoveryControl;

/// <summary>
/// Drives an active PG to clean. Log-based recovery comes first (<see cref="RecoveryScheduler"/>), then backfill
/// (<see cref="BackfillManager"/>). Then the up set becomes the acting set (<see cref="PgTempRemover"/>), and strays
/// are removed (<see cref="CleanStateTracker"/>). Work that moves data waits for its reservations.
/// </summary>
/// <remarks>Source: Ceph documentation, "Recovery" and "Backfill".</remarks>
internal sealed class RecoveryCoordinator
{
    private readonly PgContext _pg;
    private readonly WriteReplicator _writeReplicator;
    private readonly MissingLocator _missingLocator;
    private readonly RecoveryManager _recoveryManager;
    private readonly RecoveryScheduler _scheduler;
    private readonly BackfillManager _backfills;
    private readonly Scrubber _scrub;
    private readonly PgTempRemover _pgTempRemover;
    private readonly CleanStateTracker _cleanStateTracker;
    private readonly PrimaryReservation _reservations;

    /// <summary>When work that was deferred because an OSD is too full is tried again.</summary>
    private long _retryAtMs = long.MaxValue;

    public RecoveryCoordinator(
        PgContext pg,
        ReadLease lease,
        WriteReplicator writeReplicator,
        MissingLocator missingLocator,
        RecoveryManager recoveryManager,
        RecoveryScheduler scheduler,
        BackfillManager backfills,
        Scrubber scrub
    )
    {
        _pg = pg;
        _writeReplicator = writeReplicator;
        _missingLocator = missingLocator;
        _recoveryManager = recoveryManager;
        _scheduler = scheduler;
        _backfills = backfills;
        _scrub = scrub;
        _pgTempRemover = new PgTempRemover(pg);
        _cleanStateTracker = new CleanStateTracker(pg, lease, writeReplicator, backfills, scrub);
        _reservations = new PrimaryReservation(pg, OnReserved, OnReservationLost);
    }

    public RecoveryPhase Work { get; private set; }

    public bool IsReserved => _reservations.IsGranted;

    /// <summary>Whether backfill may start on more objects. False while backfill is paused.</summary>
    public bool CanBackfill => Work == RecoveryPhase.Backfill && IsReserved;

    /// <summary>Whether a target is too full. The work is retried later.</summary>
    public bool IsTooFull { get; private set; }

    /// <summary>Whether an administrator has given this PG's recovery the highest priority.</summary>
    public bool IsForced { get; set; }

    /// <summary>Whether objects are unfound, and nothing else can be recovered.</summary>
    public bool IsWaitingForUnfound { get; private set; }

    public bool IsUndersized => _pg.Interval.ActingCount - _pg.Interval.ColocatedShards < _pg.Pool.Size;

    private bool IsAnyFull => _pg.Fullness == StoreFullness.Full || _writeReplicator.IsReplicaFull;

    public void Start()
    {
        _missingLocator.DiscoverUnfound();
        ScheduleWork();
    }

    public void EndInterval()
    {
        _reservations.EndInterval();
        _scheduler.EndInterval();
        _backfills.EndInterval();
        _pg.Damage.EndInterval();
        _pg.IsClean = false;
        _pg.Recount = null;
        Work = RecoveryPhase.None;
        IsTooFull = false;
        IsWaitingForUnfound = false;
        _retryAtMs = long.MaxValue;
    }

    public void OnActMap()
    {
        if (_recoveryManager.CancelPullsFromDownOsds())
        {
            _missingLocator.DiscoverUnfound();
            _scheduler.RecoverUrgentObjects();
        }

        ScheduleWork();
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

        if (IsWaitingForUnfound)
        {
            _missingLocator.DiscoverUnfound();
        }

        ScheduleWork();
    }

    public void OnLocalGranted() => _reservations.OnLocalGranted();

    public void OnLocalRevoked() => _reservations.OnRevoked();

    public void OnRemoteGranted(PeerId from) => _reservations.OnRemoteGranted(from);

    public void OnRemoteRevoked() => _reservations.OnRevoked();

    public void OnRemoteRejected() => DeferUntilNotFull();

    public void OnFullnessChanged() => ScheduleWork();

    /// <summary>
    /// Called when a stray reports to the primary. It may have unfound objects, but it is removed once the PG is clean.
    /// </summary>
    public void OnStrayNotify(PeerId osd)
    {
        if (_pg.IsClean)
        {
            _cleanStateTracker.RemoveStray(osd);
        }
        else
        {
            _missingLocator.DiscoverUnfound();
        }
    }

    public void OnLogReply(PeerId from, PgLogReply message)
    {
        if (_missingLocator.TryAddSource(from, message))
        {
            _scheduler.RecoverUrgentObjects();
            ScheduleWork();
        }
    }

    /// <summary>
    /// Whether the object may be written now: it is not being recovered, backfilled or scrubbed, and enough replicas
    /// have it.
    /// </summary>
    public bool CanWrite(ObjectId id)
    {
        return !_recoveryManager.BlocksWrites(id)
            && _pg.Backend.CanWriteDegraded(id)
            && !_backfills.IsBackfilling(id)
            && !_scrub.BlocksWrite(id);
    }

    /// <summary>
    /// Whether snapshot trimming or a namespace purge may delete the object or one of its clones. That is not allowed
    /// while they are being pushed.
    /// </summary>
    public bool CanTrim(ObjectId id) => CanWrite(id) && !_recoveryManager.IsPushingClones(id);

    /// <summary>Selects the next kind of work and starts as much of it as may run concurrently.</summary>
    public void ScheduleWork()
    {
        if (!_pg.IsActive)
        {
            return;
        }

        bool hasMissingObjects = !_pg.Missing.IsEmpty || _pg.Replicas.Any(HasMissingObjects);
        bool needsRecovery = hasMissingObjects || _pg.Damage.RepairCount > 0;
        if (needsRecovery)
        {
            _pg.IsClean = false;
        }

        IsWaitingForUnfound = needsRecovery && IsIdleWithUnfoundObjects();

        RecoveryPhase work = SelectNextWork(needsRecovery);
        if (work != Work)
        {
            SwitchTo(work);
        }

        switch (Work)
        {
            case RecoveryPhase.Recovery:
                ContinueRecovery();
                break;
            case RecoveryPhase.Backfill:
                ContinueBackfill();
                break;
            case RecoveryPhase.WaitPgTemp:
                _pgTempRemover.SendRequest();
                break;
            case RecoveryPhase.None:
                FinishIfClean();
                break;
            default:
                break;
        }
    }

    /// <summary>Ends the previous kind of work, and releases its reservations.</summary>
    private void SwitchTo(RecoveryPhase work)
    {
        _pg.MarkStatsDirty();
        _reservations.Release();
        _pg.Recount = null;
        Work = work;
        _backfills.Pause();
    }

    private void ContinueRecovery()
    {
        if (!IsTooFull && IsBlockedByFullOsd())
        {
            DeferUntilNotFull();
            return;
        }

        if (!IsTooFull && !_reservations.IsWanted)
        {
            RequestReservations();
            return;
        }

        if (_reservations.IsGranted)
        {
            _scheduler.StartRecoveryOps();
        }
    }

    /// <summary>Whether recovery is needed, but cannot continue until an OSD has more space.</summary>
    private bool IsBlockedByFullOsd()
    {
        if (_scheduler.HasCandidates)
        {
            return false;
        }

        // If an OSD is full, running recoveries may be stuck, so they do not count as progress.
        return _recoveryManager.Count == 0 || IsAnyFull;
    }

    private void ContinueBackfill()
    {
        if (!IsTooFull && !_reservations.IsWanted)
        {
            RequestReservations();
            return;
        }

        if (_reservations.IsGranted)
        {
            _backfills.Advance();
        }
    }

    private void FinishIfClean()
    {
        bool hasBecomeClean = _cleanStateTracker.TryMarkClean();
        if (hasBecomeClean)
        {
            _scheduler.EndInterval();
        }
    }

    private void DeferUntilNotFull()
    {
        IsTooFull = true;
        _retryAtMs = _pg.NowMs + _pg.Options.BackfillRetryMs;
        _reservations.OnRevoked();
        _pg.MarkStatsDirty();
    }

    /// <summary>
    /// Whether nothing is being recovered or can be, and some objects are unfound. If recovery is idle although nothing
    /// is unfound, it is still needed for replicas that are full.
    /// </summary>
    private bool IsIdleWithUnfoundObjects()
    {
        bool isIdle = !_scheduler.HasCandidates && _recoveryManager.Count == 0;
        return isIdle && _missingLocator.Unfound.Any();
    }

    /// <summary>
    /// Determines the kind of work that comes next. There is none while that work is paused or stuck.
    /// </summary>
    /// <param name="needsRecovery">Whether the primary or any replica has missing or damaged objects.</param>
    private RecoveryPhase SelectNextWork(bool needsRecovery)
    {
        bool isRecoveryPaused = _pg.Map.Flags.HasFlag(OsdMapFlags.NoRecover);
        if (needsRecovery && !CanSkipRecovery())
        {
            return IsWaitingForUnfound || isRecoveryPaused ? RecoveryPhase.None : RecoveryPhase.Recovery;
        }

        if (_backfills.IsNeeded)
        {
            return isRecoveryPaused || IsBackfillPaused() ? RecoveryPhase.None : RecoveryPhase.Backfill;
        }

        return _pgTempRemover.IsNeeded ? RecoveryPhase.WaitPgTemp : RecoveryPhase.None;
    }

    /// <summary>
    /// Whether the only copies that need recovery are on full OSDs that the PG is moving away from. Those OSDs may gain
    /// space only when the PG has left them, so the move must not wait for their recovery.
    /// </summary>
    private bool CanSkipRecovery()
    {
        // Backfill sends the objects that the primary has, so it would omit those that the primary is missing.
        if (!_pg.Missing.IsEmpty || !_writeReplicator.IsReplicaFull)
        {
            return false;
        }

        bool areAllLeaving = _pg.Replicas.Where(HasMissingObjects).All(IsFullAndLeaving);
        if (!areAllLeaving || _pg.Damage.RepairCount > 0 || _missingLocator.Unfound.Any())
        {
            return false;
        }

        return _backfills.IsNeeded || _pgTempRemover.IsNeeded;
    }

    private bool IsFullAndLeaving(PeerId osd) => _writeReplicator.IsFull(osd) && !_pg.Interval.Up.Contains(osd);

    private bool HasMissingObjects(PeerId osd) => _pg.Peers[osd].Missing is { IsEmpty: false };

    private bool IsBackfillPaused()
    {
        if (_pg.Map.Flags.HasFlag(OsdMapFlags.NoBackfill))
        {
            return true;
        }

        // The backfill of an undersized PG restores redundancy, so it does not count as rebalancing.
        return _pg.Map.Flags.HasFlag(OsdMapFlags.NoRebalance) && !IsUndersized;
    }

    private void RequestReservations()
    {
        bool isBackfill = Work == RecoveryPhase.Backfill;
        int priority = GetReservationPriority();
        IEnumerable<PeerId> receivers = isBackfill ? _backfills.IncompleteTargets : GetRecoveryTargets();
        _reservations.Request(priority, isBackfill, receivers);
    }

    private IEnumerable<PeerId> GetRecoveryTargets() =>
        _pg.Replicas.Where(osd => NeedsPushes(osd) && !_writeReplicator.IsFull(osd));

    private bool NeedsPushes(PeerId osd) => HasMissingObjects(osd) || _pg.Damage.NeedsRepair(osd);

    private int GetReservationPriority()
    {
        if (IsForced)
        {
            return ReservationPriority.Forced;
        }

        if (!_pg.HasMinSize)
        {
            return ReservationPriority.Inactive;
        }

        if (Work != RecoveryPhase.Backfill)
        {
            return ReservationPriority.Recovery;
        }

        return IsUndersized ? ReservationPriority.DegradedBackfill : ReservationPriority.Backfill;
    }

    private void OnReserved()
    {
        _pg.MarkStatsDirty();
        if (Work == RecoveryPhase.Backfill)
        {
            _backfills.Start();
        }

        ScheduleWork();
    }

    private void OnReservationLost()
    {
        _pg.MarkStatsDirty();
        _backfills.Pause();
    }
}

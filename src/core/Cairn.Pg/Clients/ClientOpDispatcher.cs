using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Leases;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Ops;
using Cairn.Pg.Recovery;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>
/// Admits client operations and holds them while the PG cannot serve I/O. Each operation is then queued at its object
/// (<see cref="ObjectLockTable"/>) and executed (<see cref="ClientReadHandler"/>, <see cref="ClientWriteHandler"/>).
/// </summary>
internal sealed class ClientOpDispatcher
{
    private readonly PgContext _pg;
    private readonly ObjectLockTable _locks;
    private readonly ReadLease _lease;
    private readonly WriteReplicator _writeReplicator;
    private readonly RecoveryScheduler _recovery;
    private readonly RecoveryCoordinator _coordinator;
    private readonly OpReplySender _replies;
    private readonly ClientReadHandler _reads;
    private readonly ClientWriteHandler _writes;
    private readonly PauseTracker _pauseTracker;
    private readonly LeaseTable _objectLeases;
    private readonly WatchNotifier _watches;
    private readonly List<WaitingOp> _requeued = [];
    private List<WaitingOp> _waitingForActive = [];

    /// <summary>
    /// The map whose blocklist, capabilities and namespace writers the waiting operations were last checked against.
    /// </summary>
    private OsdMap? _lastCheckedMap;

    public ClientOpDispatcher(
        PgContext pg,
        ObjectLockTable locks,
        ReadLease lease,
        WriteReplicator writeReplicator,
        RecoveryScheduler recovery,
        RecoveryCoordinator coordinator
    )
    {
        (_pg, _locks, _lease, _writeReplicator, _recovery, _coordinator) = (
            pg,
            locks,
            lease,
            writeReplicator,
            recovery,
            coordinator
        );
        _replies = new OpReplySender(pg, writeReplicator);
        _objectLeases = new LeaseTable(
            () => new Eversion(pg.Interval.Since, (ulong)pg.NowMs),
            pg.Environment.LeaseBudget
        );
        _watches = new WatchNotifier(pg, _objectLeases, _replies);
        var executor = new OpExecutor(pg.Backend.ClientCatalog, pg.Id, () => pg.Options.Limits, _objectLeases);
        var data = new ObjectDataFetcher(pg, recovery);
        _reads = new ClientReadHandler(pg, lease, writeReplicator, Counters, executor, locks, _replies, data, _watches);
        _writes = new ClientWriteHandler(pg, writeReplicator, Counters, executor, locks, _replies, data, _objectLeases);
        _pauseTracker = new PauseTracker(pg, locks, _replies);
    }

    public ClientIoCounters Counters { get; } = new();

    public bool HasReadsWaiting => _reads.HasWaitingOps;

    public int WaitingCount => _waitingForActive.Count + _locks.WaitingCount;

    private bool CanServe =>
        _pg.IsActive && _pg.HasMinSize && _lease.CanServe && !_pg.Map.Flags.HasFlag(OsdMapFlags.Pause);

    public bool MustWait => _pg.IsPrimary && !CanServe;

    public void OnClientOp(ClientOp input)
    {
        Invariant.Require(
            input.Op.MapEpoch <= _pg.Map.Epoch,
            $"pg {_pg.Id} must not receive an operation from an epoch newer than its map"
        );
        Admit(
            new WaitingOp(input.Op, input.ConnectionToken, input.Client)
            {
                InDoubtSinceMs = input.Op.AgeMs == 0 ? null : _pg.NowMs - input.Op.AgeMs - _pg.RecentStallMs,
                NeedsQuiesce = !_pg.Backend.HasWholeCopies,
            }
        );
    }

    public void OnActMap()
    {
        RejectUnauthorized();
        StartWaitingOps();
    }

    /// <summary>
    /// Requeues all running and waiting operations. They start over in the next interval, if this OSD is still the
    /// primary.
    /// </summary>
    public void EndInterval()
    {
        _waitingForActive =
        [
            .. _requeued,
            .. _locks.All.Select(static g => g.Value.Exclusive).OfType<WaitingOp>(),
            .. _reads.TakeInProgressReads(),
            .. _locks.All.SelectMany(static g => g.Value.Waiting),
            .. _reads.TakePendingListOps(),
            .. _waitingForActive, // These arrived last: during a cluster pause, for example, earlier operations are still running.
        ];
        _requeued.Clear();
        _reads.ClearLeaseWaiters();
        _locks.Clear();
        _pauseTracker.Clear();
        _watches.EndInterval();
        _objectLeases.EndInterval();
    }

    /// <summary>
    /// Requeues a write whose interval ended before it was committed. The next interval's log may or may not contain
    /// it.
    /// </summary>
    public void Requeue(InFlightWrite write)
    {
        foreach (WaitingOp op in write.Ops)
        {
            op.InDoubtSinceMs ??= write.SubmittedAtMs;
            _requeued.Add(op);
        }
    }

    public void OnIntervalStarted()
    {
        List<WaitingOp> ops = _waitingForActive;
        _waitingForActive = [];
        ops.ForEach(Admit);
    }

    /// <summary>Fails all operations because the pool was removed.</summary>
    public void RejectAll()
    {
        _writeReplicator.EndInterval();
        EndInterval();
        foreach (WaitingOp op in _waitingForActive)
        {
            _replies.Send(op, OpStatus.NoSuchPool, Eversion.Zero, [], $"pool {_pg.Id.Pool} was removed");
        }

        _waitingForActive.Clear();
    }

    /// <summary>Starts the operations that were waiting for the PG, if it can serve now.</summary>
    public void StartWaitingOps()
    {
        if (_waitingForActive.Count > 0 && CanServe)
        {
            List<WaitingOp> ops = _waitingForActive;
            _waitingForActive = [];
            ops.ForEach(StartOp);
        }
    }

    /// <summary>
    /// Returns the operations that wait for the PG to their clients, except to clients that don't support backoff.
    /// </summary>
    public void SendBackoffs()
    {
        if (!CanServe)
        {
            _waitingForActive.Where(static o => o.Op.Backoff > 0).ToList().ForEach(_replies.SendBackoff);
            _waitingForActive.RemoveAll(static o => o.Op.Backoff > 0);
        }
    }

    public void OnTick()
    {
        StartWaitingOps();
        _pauseTracker.OnTick();
        _locks.OnTick();
        _watches.OnTick();
        if (CanServe)
        {
            _objectLeases.OnServing();
        }
    }

    public void OnReadable() => _reads.OnReadable();

    public void OnCommitted(ObjectId id)
    {
        _locks.OnCommitted(id);
        _reads.OnCommitted();
    }

    /// <summary>
    /// Called when a replica's OSD is full. Writes that are waiting for an object to be recovered there can now be
    /// rejected immediately.
    /// </summary>
    public void OnReplicaFull() => _locks.RetryAllWaiting();

    /// <summary>
    /// Rejects waiting operations whose client has been blocklisted or fenced or has lost a capability, because they
    /// might otherwise wait for a long time. Operations that may already have been applied stay queued, so that their
    /// outcome is taken from the log when they run.
    /// </summary>
    private void RejectUnauthorized()
    {
        OsdMap map = _pg.Map;
        if (
            ReferenceEquals(map.Blocklist, _lastCheckedMap?.Blocklist)
            && ReferenceEquals(map.Auth, _lastCheckedMap.Auth)
            && ReferenceEquals(map.Revocations, _lastCheckedMap.Revocations)
            && ReferenceEquals(map.Namespaces, _lastCheckedMap.Namespaces)
        )
        {
            return;
        }

        _lastCheckedMap = map;
        bool TryReject(WaitingOp op) => op.InDoubtSinceMs is null && _replies.TryReject(op);
        _waitingForActive.RemoveAll(TryReject);
        _locks.RejectWaiting(TryReject);
        _reads.RejectUnauthorized();
    }

    private void Admit(WaitingOp op)
    {
        if (!IsPrimaryFor(op.Op))
        {
            _replies.Drop(op);
        }
        else if (CanServe && _waitingForActive.Count == 0)
        {
            StartOp(op);
        }
        else if (_waitingForActive.Count >= _pg.Options.MaxWaitingOps)
        {
            _replies.Drop(op);
        }
        else
        {
            _waitingForActive.Add(op);
        }
    }

    /// <remarks>
    /// If the client's map had a different primary, the client must resend the operation: that primary may have
    /// executed it already.
    /// </remarks>
    private bool IsPrimaryFor(OsdOp op) =>
        _pg.IsPrimary
        && op.MapEpoch >= _pg.Tracker.SamePrimarySince
        && op.MapEpoch >= _pg.History.LastEpochSplit
        && (
            op.Object is null
            || ObjectHash.StableMod(op.Object.Hash, _pg.Pool.PgNum, ObjectHash.GetPgNumMask(_pg.Pool.PgNum))
                == _pg.Id.Seed
        );

    private void StartOp(WaitingOp op)
    {
        if (op.Op.PoolIdentity != 0 && op.Op.PoolIdentity != _pg.Map.GetPoolIdentity(_pg.Id.Pool))
        {
            _replies.Send(
                op,
                OpStatus.NoSuchPool,
                Eversion.Zero,
                [],
                $"pool ID {_pg.Id.Pool} refers to another pool in the client's map"
            );
        }
        else if (OpValidator.Validate(op.Op, _pg.Options.Limits) is { } fault)
        {
            _replies.Send(op, fault.Status, Eversion.Zero, [], fault.Message);
        }
        else if (_pg.Backend.GetUnsupportedReason(op) is { } reason)
        {
            _replies.Send(op, OpStatus.NotSupported, Eversion.Zero, [], reason);
        }
        else if (op.Op.Object is { } id)
        {
            // Look up the request now, because it may be trimmed from the log while it waits for its object.
            op.Duplicate = op.IsWrite && _pg.Log.TryFindRequest(op.Id, out DupEntry done) ? done : null;
            if (op.Duplicate is not null)
            {
                op.InDoubtSinceMs ??= _pg.NowMs;
            }
            else if (op.InDoubtSinceMs is { } sinceMs && _pg.Log.CanDetectDupsWithin(_pg.NowMs - sinceMs))
            {
                op.InDoubtSinceMs = null; // It was not applied, and from now on the log records its outcome.
            }

            op.NewestPause = _pauseTracker.Newest;
            _locks.RunOrEnqueue(op, id.HeadId);
        }
        else if (op.Op.Steps[0] is PauseOp pause)
        {
            _pauseTracker.HandlePause(op, pause);
        }
        else if (op.Op.Steps[0] is ResumeOp resume)
        {
            _pauseTracker.HandleResume(op, resume);
        }
        else
        {
            _reads.ListObjects(op);
        }
    }

    /// <summary>Whether a running read overlaps the data that the operation would change.</summary>
    private bool ConflictsWithRead(WaitingOp op, ObjectId id, ObjectLockState lockState) =>
        lockState.Readers > 0
        && lockState.OverlapsRead(
            OpRange.ExpandForSizeChange(op.Range, _pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat) ? stat : null)
        );

    /// <summary>Starts an operation that has reached the front of its object's queue.</summary>
    /// <returns>False if it must keep waiting.</returns>
    public bool TryRun(WaitingOp op, ObjectId id, ObjectLockState lockState)
    {
        bool mustWait =
            lockState.Exclusive is not null
            || (op.NeedsQuiesce && lockState.WritesInFlight > 0)
            || (op.IsWrite ? ConflictsWithRead(op, id, lockState) : lockState.OverlapsWrite(op.Range));
        if (mustWait || _pauseTracker.IsPaused(op) || _locks.TryDeferUntilWriteVisible(id, lockState))
        {
            return false;
        }

        if (_pg.Missing.Contains(id) || (op.IsWrite ? !_coordinator.CanWrite(id) : !_pg.Backend.IsReadable(id)))
        {
            if (op.IsWrite && _writes.GetFullStatus(op, id) is not null)
            {
                // The write will be rejected, so the object need not be recovered first, especially not to a full OSD.
                return _writes.TryWrite(op, id, lockState, null);
            }

            _recovery.PrioritizeObject(id);
            return false;
        }

        return op.IsWrite ? _writes.TryWrite(op, id, lockState, null) : _reads.TryRead(op, id, lockState, null);
    }
}

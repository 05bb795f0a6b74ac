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
/// <remarks>
/// Nothing here is persisted. After a crash, clients resend their requests, and the log shows which of the writes have
/// already been applied.
/// </remarks>
internal sealed class ClientOpDispatcher
{
    private readonly PgContext _pg;
    private readonly ObjectLockTable _locks;
    private readonly ReadLease _lease;
    private readonly WriteReplicator _writeReplicator;
    private readonly RecoveryScheduler _recovery;
    private readonly RecoveryCoordinator _coordinator;
    private readonly OpReplySender _replies;
    private readonly DuplicateDetector _duplicates;
    private readonly ClientReadHandler _reads;
    private readonly ClientWriteHandler _writes;
    private readonly WriteSpaceChecker _space;
    private readonly PauseTracker _pauseTracker;
    private readonly LeaseTable _objectLeases;
    private readonly WatchNotifier _watches;

    /// <summary>The operations whose writes were not committed when the interval ended.</summary>
    private readonly List<WaitingOp> _requeued = [];

    /// <summary>The operations that wait until the PG can serve I/O, in order of arrival.</summary>
    private List<WaitingOp> _waitingForActive = [];

    /// <summary>
    /// The map whose blocklist, capabilities and namespace writers the waiting operations were last checked against.
    /// </summary>
    private OsdMap? _lastCheckedMap;

    /// <summary>
    /// Creates the handlers for a PG's client operations. <c>locks</c> orders the operations on each object, and
    /// <c>lease</c> is the primary's permission to serve reads. Neither is related to the locks that clients hold.
    /// </summary>
    public ClientOpDispatcher(
        PgContext pg,
        ObjectLockTable locks,
        ReadLease lease,
        WriteReplicator writeReplicator,
        RecoveryScheduler recovery,
        RecoveryCoordinator coordinator
    )
    {
        _pg = pg;
        _locks = locks;
        _lease = lease;
        _writeReplicator = writeReplicator;
        _recovery = recovery;
        _coordinator = coordinator;

        _replies = new OpReplySender(pg, writeReplicator);
        _duplicates = new DuplicateDetector(pg, locks);

        // This table holds the clients' locks and watches. Its clock uses Eversion as an ordered pair: the epoch in
        // which the PG's OSDs last changed, and then the primary's monotonic time.
        _objectLeases = new LeaseTable(
            clock: () => new Eversion(pg.Interval.Since, (ulong)pg.NowMs),
            pg.Environment.LeaseBudget
        );
        _watches = new WatchNotifier(pg, _objectLeases, _replies);
        _space = new WriteSpaceChecker(pg, writeReplicator);

        var executor = new OpExecutor(pg.Backend.Catalog, pg.Id, () => pg.Options.Limits, _objectLeases);
        var fetcher = new ObjectDataFetcher(pg, recovery);
        _reads = new ClientReadHandler(
            pg,
            lease,
            writeReplicator,
            Counters,
            executor,
            locks,
            _replies,
            fetcher,
            _watches
        );
        _pauseTracker = new PauseTracker(pg, locks, _replies);
        _writes = new ClientWriteHandler(
            pg,
            writeReplicator,
            Counters,
            executor,
            locks,
            _replies,
            fetcher,
            _objectLeases,
            _space,
            _pauseTracker
        );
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

        var op = new WaitingOp(input.Op, input.ConnectionToken, input.Client)
        {
            NeedsQuiesce = !_pg.Backend.HasWholeCopies,
        };
        Admit(op);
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
        _waitingForActive = CollectUnfinishedOps();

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
    public void Requeue(InFlightWrite write) => _requeued.AddRange(write.Ops);

    public void OnIntervalStarted()
    {
        List<WaitingOp> ops = TakeWaitingOps();
        foreach (WaitingOp op in ops)
        {
            Admit(op);
        }
    }

    /// <summary>Fails all operations because the pool was removed.</summary>
    public void RejectAll()
    {
        _writeReplicator.EndInterval();
        EndInterval();

        foreach (WaitingOp op in _waitingForActive)
        {
            _replies.SendError(op, OpStatus.NoSuchPool, $"pool {_pg.Id.Pool} was removed");
        }

        _waitingForActive.Clear();
    }

    /// <summary>Returns all operations to their clients, which send them again.</summary>
    public void DropAll()
    {
        _writeReplicator.EndInterval();
        EndInterval();

        foreach (WaitingOp op in _waitingForActive)
        {
            _replies.Drop(op);
        }

        _waitingForActive.Clear();
    }

    /// <summary>Starts the operations that were waiting for the PG, if it can serve now.</summary>
    public void StartWaitingOps()
    {
        if (_waitingForActive.Count == 0 || !CanServe)
        {
            return;
        }

        List<WaitingOp> ops = TakeWaitingOps();
        foreach (WaitingOp op in ops)
        {
            StartOp(op);
        }
    }

    /// <summary>
    /// Returns the operations that wait for the PG to their clients, except to clients that don't support backoff.
    /// </summary>
    public void SendBackoffs()
    {
        if (CanServe)
        {
            return;
        }

        foreach (WaitingOp op in _waitingForActive.Where(SupportsBackoff))
        {
            _replies.SendBackoff(op);
        }

        _waitingForActive.RemoveAll(SupportsBackoff);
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

    public OpMemory EstimateMemory(OsdOp op) => OpMemory.Estimate(op, _pg.Backend.Catalog, _pg.Id, _pg.Options.Limits);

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

    /// <summary>Starts an operation that has reached the front of its object's queue.</summary>
    /// <returns>False if it must keep waiting.</returns>
    public bool TryRun(WaitingOp op, ObjectId id, ObjectLockState lockState)
    {
        // A read that has been overtaken holds its place again, so that a stream of writes cannot starve it.
        op.IsYielding = false;
        if (ConflictsWithRunningOp(op, id, lockState) || _pauseTracker.IsPaused(op))
        {
            return false;
        }

        // The operation must see the object's last write. A write that was submitted during the current event becomes
        // readable only in the PG's next event, so the operation is retried then.
        if (_locks.TryDeferUntilWriteVisible(id, lockState))
        {
            return false;
        }

        // A write that will be rejected for lack of space never touches the object, so it need not wait for recovery.
        if (NeedsRecovery(op, id) && !WillBeRejectedAsFull(op, id))
        {
            _recovery.PrioritizeObject(id);
            return false;
        }

        // The memory is reserved only now, so that operations that wait for their objects delay no others.
        OpMemory memory = EstimateMemory(op.Op);
        if (memory.NeedsReservation && !_pg.Environment.TryReserve(op.ConnectionToken, memory.TotalBytes))
        {
            op.IsYielding = !op.IsWrite;
            _locks.RetryLater(id);
            return false;
        }

        // No data has been fetched from the store yet. The handlers fetch it if the operation needs any.
        if (op.IsWrite)
        {
            return _writes.TryWrite(op, id, lockState, fetched: null);
        }

        return _reads.TryRead(op, id, lockState, fetched: null);
    }

    /// <summary>
    /// Whether the operation is a write that fails the space check, which <see cref="ClientWriteHandler"/> repeats
    /// before it executes anything. Its object then need not be recovered, especially not to a full OSD.
    /// </summary>
    private bool WillBeRejectedAsFull(WaitingOp op, ObjectId id)
    {
        // A resent write that has succeeded is acknowledged instead of checked, so every replica must have it first.
        bool willBeAcknowledged = op.Duplicate is { Status: OpStatus.Ok };
        return op.IsWrite && !willBeAcknowledged && _space.Check(op, id) is not null;
    }

    private static bool SupportsBackoff(WaitingOp op) => op.Op.Backoff > 0;

    /// <summary>
    /// Returns every operation that must start over, and takes the reads and listings among them from their handler.
    /// </summary>
    private List<WaitingOp> CollectUnfinishedOps()
    {
        List<WaitingOp> ops = [.. _requeued];
        ops.AddRange(_locks.All.Select(static entry => entry.Value.Exclusive).OfType<WaitingOp>());
        ops.AddRange(_reads.TakeInProgressReads());
        ops.AddRange(_locks.All.SelectMany(static entry => entry.Value.Waiting));
        ops.AddRange(_reads.TakePendingListOps());

        // The operations that were already waiting for the PG go last, because they arrived last. During a cluster
        // pause, for example, earlier operations are still running.
        ops.AddRange(_waitingForActive);
        return ops;
    }

    private List<WaitingOp> TakeWaitingOps()
    {
        List<WaitingOp> ops = _waitingForActive;
        _waitingForActive = [];
        return ops;
    }

    /// <summary>
    /// Rejects waiting operations whose client has been blocklisted or fenced or has lost a capability, because they
    /// might otherwise wait for a long time. Operations that may already have been applied stay queued, so that their
    /// outcome is taken from the log when they run.
    /// </summary>
    private void RejectUnauthorized()
    {
        if (_lastCheckedMap is not null && HaveSamePermissions(_pg.Map, _lastCheckedMap))
        {
            return;
        }

        _lastCheckedMap = _pg.Map;
        _waitingForActive.RemoveAll(TryRejectUnlessInDoubt);
        _locks.RejectWaiting(TryRejectUnlessInDoubt);
        _reads.RejectUnauthorized();
    }

    private static bool HaveSamePermissions(OsdMap map, OsdMap other) =>
        ReferenceEquals(map.Blocklist, other.Blocklist)
        && ReferenceEquals(map.Auth, other.Auth)
        && ReferenceEquals(map.Revocations, other.Revocations)
        && ReferenceEquals(map.Namespaces, other.Namespaces);

    private bool TryRejectUnlessInDoubt(WaitingOp op)
    {
        if (!op.IsUnapplied)
        {
            return false;
        }

        return _replies.TryReject(op);
    }

    /// <summary>Starts an operation, queues it until the PG can serve I/O, or returns it to the client.</summary>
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

    /// <summary>Whether the operation belongs to this PG and this primary, both in the client's map and now.</summary>
    /// <remarks>
    /// If the client's map had a different primary, the client must resend the operation: that primary may have
    /// executed it already.
    /// </remarks>
    private bool IsPrimaryFor(OsdOp op)
    {
        if (!_pg.IsPrimary)
        {
            return false;
        }

        if (op.MapEpoch < _pg.Tracker.SamePrimarySince || op.MapEpoch < _pg.History.LastEpochSplit)
        {
            return false;
        }

        return op.Object is null || BelongsToThisPg(op.Object);
    }

    private bool BelongsToThisPg(ObjectId id)
    {
        uint pgNum = _pg.Pool.PgNum;
        uint seed = ObjectHash.StableMod(id.Hash, pgNum, ObjectHash.GetPgNumMask(pgNum));
        return seed == _pg.Id.Seed;
    }

    private void StartOp(WaitingOp op)
    {
        OpError? error = Validate(op);
        if (error is not null)
        {
            _replies.SendError(op, error.Status, error.Message);
            return;
        }

        ObjectId? id = op.Op.Object;
        if (id is null)
        {
            StartPgOp(op);
            return;
        }

        if (!_duplicates.TryAdmit(op, id.HeadId))
        {
            _replies.Drop(op);
            return;
        }

        op.NewestPause = _pauseTracker.Newest;
        _locks.RunOrEnqueue(op, id.HeadId);
    }

    /// <returns>The reason why the operation cannot be executed in this pool, or null if it can.</returns>
    private OpError? Validate(WaitingOp op)
    {
        if (op.Op.PoolIdentity != 0 && op.Op.PoolIdentity != _pg.Map.GetPoolIdentity(_pg.Id.Pool))
        {
            return new OpError(
                OpStatus.NoSuchPool,
                $"pool ID {_pg.Id.Pool} refers to another pool in the client's map"
            );
        }

        OpError? error = OpValidator.Validate(op.Op, _pg.Options.Limits);
        if (error is not null)
        {
            return error;
        }

        string? unsupportedReason = _pg.Backend.GetUnsupportedReason(op);
        return unsupportedReason is null ? null : new OpError(OpStatus.NotSupported, unsupportedReason);
    }

    /// <summary>Starts an operation that applies to the PG instead of an object.</summary>
    private void StartPgOp(WaitingOp op)
    {
        switch (op.Op.Steps[0])
        {
            case PauseOp pause:
                _pauseTracker.HandlePause(op, pause);
                break;
            case ResumeOp resume:
                _pauseTracker.HandleResume(op, resume);
                break;
            default:
                _reads.ListObjects(op);
                break;
        }
    }

    private bool ConflictsWithRunningOp(WaitingOp op, ObjectId id, ObjectLockState lockState)
    {
        if (lockState.Exclusive is not null)
        {
            return true;
        }

        if (op.NeedsQuiesce && lockState.WritesInFlight > 0)
        {
            return true;
        }

        return op.IsWrite ? ConflictsWithRead(op, id, lockState) : lockState.OverlapsWrite(op.Range);
    }

    /// <summary>Whether a running read overlaps the data that the operation would change.</summary>
    private bool ConflictsWithRead(WaitingOp op, ObjectId id, ObjectLockState lockState)
    {
        if (lockState.Readers == 0)
        {
            return false;
        }

        ObjectStat? before = _pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat) ? stat : null;
        DataRange changed = OpRange.ExpandForSizeChange(op.Range, before);
        return lockState.OverlapsRead(changed);
    }

    /// <summary>Whether the object must be recovered, here or on other OSDs, before the operation can run.</summary>
    private bool NeedsRecovery(WaitingOp op, ObjectId id)
    {
        if (_pg.Missing.Contains(id))
        {
            return true;
        }

        return op.IsWrite ? !_coordinator.CanWrite(id) : !_pg.Backend.IsReadable(id);
    }
}

using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Healing;
using Cairn.Pg.Inputs;
using Cairn.Pg.Leases;
using Cairn.Pg.Log;
using Cairn.Pg.Ops;
using Cairn.Pg.Recovery;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Clients;

/// <summary>
/// Admits client operations. They wait here while the PG is not serving. Then each one queues at its object (<see cref="ObjectGates"/>) and
/// is executed (<see cref="ClientReads"/>, <see cref="ClientWrites"/>).
/// </summary>
internal sealed class ClientOps
{
    private readonly PgContext _pg;
    private readonly ObjectGates _gates;
    private readonly ReadLease _lease;
    private readonly Replication _replication;
    private readonly RecoveryOrder _recovery;
    private readonly RecoveryProgress _progress;
    private readonly OpReplies _replies;
    private readonly ClientReads _reads;
    private readonly ClientWrites _writes;
    private readonly Pauses _pauses;
    private readonly List<WaitingOp> _takenBack = [];
    private List<WaitingOp> _waitingForService = [];

    /// <summary>The map whose blocklist, capabilities and namespace writers the waiting operations were last checked against.</summary>
    private OsdMap? _judgedBy;

    public ClientOps(
        PgContext pg, ObjectGates gates, ReadLease lease, Replication replication, RecoveryOrder recovery, RecoveryProgress progress)
    {
        (_pg, _gates, _lease, _replication, _recovery, _progress) = (pg, gates, lease, replication, recovery, progress);
        _replies = new OpReplies(pg, replication);
        var executor = new OpExecutor(
            pg.Catalog, pg.Id, () => pg.Options.Limits, (id, older, newer) => pg.Log.IsOnlyTrimmedBetween(id, older, newer));
        var data = new ObjectReads(pg, recovery);
        _reads = new ClientReads(pg, lease, replication, Counts, executor, gates, _replies, data);
        _writes = new ClientWrites(pg, replication, Counts, executor, gates, _replies, data);
        _pauses = new Pauses(pg, gates, _replies);
    }

    public OpCounts Counts { get; } = new();

    public bool HasReadsWaiting => _reads.AreAnyWaiting;

    public int WaitingCount => _waitingForService.Count + _pauses.HeldCount + _gates.WaitingCount;

    private bool CanServe => _pg.IsActive && _pg.HasMinSize && _lease.MayServe && !_pg.Map.Flags.HasFlag(OsdMapFlags.Pause);

    public bool MustWait => _pg.IsPrimary && !CanServe;

    public void OnClientOp(ClientOp input)
    {
        Invariant.Require(input.Op.MapEpoch <= _pg.Map.Epoch, $"an operation for pg {_pg.Id} waits outside until its map is here");
        Admit(new WaitingOp(input.Op, input.ConnectionToken, input.By)
        {
            InDoubtSinceMs = input.Op.AgeMs == 0 ? null : _pg.NowMs - input.Op.AgeMs - _pg.StoodStillMs,
        });
    }

    public void OnActMap()
    {
        RefuseForbidden();
        OnServing();
    }

    /// <summary>
    /// Requeues all running and waiting operations. They start over in the next interval, if this OSD is still the primary.
    /// </summary>
    public void EndInterval()
    {
        _waitingForService =
        [
            .. _takenBack,
            .. _gates.All.Select(static g => g.Value.Exclusive).OfType<WaitingOp>(),
            .. _reads.TakeUnderWay(),
            .. _gates.All.SelectMany(static g => g.Value.Waiting),
            .. _reads.TakeListings(),
            .. _pauses.Held,
            .. _waitingForService, // These came last: during a cluster pause, say, earlier operations are still running.
        ];
        _takenBack.Clear();
        _reads.ForgetLeaseWaits();
        _gates.Clear();
        _pauses.Clear();
    }

    /// <summary>Requeues a write whose interval ended before it was committed. The next interval's log may or may not contain it.</summary>
    public void TakeBack(InFlightWrite write)
    {
        foreach (WaitingOp op in write.Ops)
        {
            op.InDoubtSinceMs ??= write.SubmittedAtMs;
            _takenBack.Add(op);
        }
    }

    public void OnIntervalStarted()
    {
        List<WaitingOp> ops = _waitingForService;
        _waitingForService = [];
        ops.ForEach(Admit);
    }

    /// <summary>Fails all operations because the pool was removed.</summary>
    public void RefuseAll()
    {
        _replication.EndInterval();
        EndInterval();
        foreach (WaitingOp op in _waitingForService)
        {
            _replies.Send(op, OpStatus.NoSuchPool, Eversion.Zero, [], $"pool {_pg.Id.Pool} was removed");
        }

        _waitingForService.Clear();
    }

    /// <summary>Starts the operations that were waiting for the PG, if it can serve now.</summary>
    public void OnServing()
    {
        if (_waitingForService.Count > 0 && CanServe)
        {
            List<WaitingOp> ops = _waitingForService;
            _waitingForService = [];
            ops.ForEach(Start);
        }
    }

    /// <summary>Returns the operations that wait for the PG to their clients, except to clients that don't support backoff.</summary>
    public void GiveWay()
    {
        if (!CanServe)
        {
            _waitingForService.Where(static o => o.Op.Backoff > 0).ToList().ForEach(_replies.GiveBack);
            _waitingForService.RemoveAll(static o => o.Op.Backoff > 0);
        }
    }

    public void OnTick()
    {
        OnServing();
        _pauses.OnTick();
        _gates.OnTick();
    }

    public void OnReadable() => _reads.OnReadable();

    public void OnCommitted(ObjectId id)
    {
        _gates.OnCommitted(id);
        _reads.OnCommitted();
    }

    /// <summary>Called when a copy is full. Writes that wait for an object to be recovered there can now be refused at once.</summary>
    public void OnFull()
    {
        ObjectId[] awaited = [.. _gates.All.Where(static g => g.Value.Waiting.Count > 0).Select(static g => g.Key)];
        Array.ForEach(awaited, _gates.OnFree);
    }

    /// <summary>
    /// What waits may wait for long: its client hears at once that it was banned or fenced off, or has lost a capability. Of what may
    /// have been applied before, the log has to tell when it has its turn.
    /// </summary>
    private void RefuseForbidden()
    {
        OsdMap map = _pg.Map;
        if (ReferenceEquals(map.Blocklist, _judgedBy?.Blocklist) && ReferenceEquals(map.Auth, _judgedBy.Auth)
            && ReferenceEquals(map.Keys, _judgedBy.Keys)
            && ReferenceEquals(map.Namespaces, _judgedBy.Namespaces))
        {
            return;
        }

        _judgedBy = map;
        bool TryRefuse(WaitingOp op) => op.InDoubtSinceMs is null && _replies.TryRefuse(op);
        _waitingForService.RemoveAll(TryRefuse);
        _gates.Refuse(TryRefuse);
        _reads.RefuseForbidden();
    }

    private void Admit(WaitingOp op)
    {
        if (!IsOurs(op.Op))
        {
            _replies.Drop(op);
        }
        else if (CanServe && _waitingForService.Count == 0)
        {
            Start(op);
        }
        else if (_waitingForService.Count >= _pg.Options.WaitingOpsMax)
        {
            _replies.Drop(op);
        }
        else
        {
            _waitingForService.Add(op);
        }
    }

    /// <remarks>
    /// If the client's map had a different primary, the client must resend the operation: that primary may have executed it already.
    /// </remarks>
    private bool IsOurs(OsdOp op) =>
        _pg.IsPrimary && op.MapEpoch >= _pg.Tracker.SamePrimarySince && op.MapEpoch >= _pg.History.LastEpochSplit
        && (op.Object is null || ObjectHash.StableMod(op.Object.Hash, _pg.Pool.PgNum, ObjectHash.MaskFor(_pg.Pool.PgNum)) == _pg.Id.Seed);

    private void Start(WaitingOp op)
    {
        if (OpValidation.Check(op.Op, _pg.Options.Limits) is { } fault)
        {
            _replies.Send(op, fault.Status, Eversion.Zero, [], fault.Message);
        }
        else if (op.Op.Object is { } id)
        {
            if (op.InDoubtSinceMs is { } sinceMs)
            {
                // Look the request up now: the log may forget it while it waits for its object.
                op.Done = _pg.Log.TryFindRequest(op.Id, out DupEntry done) ? done : null;
                if (op.Done is null && _pg.Log.RemembersAllSince(_pg.NowMs - sinceMs))
                {
                    op.InDoubtSinceMs = null; // It was not applied, and from now on the log records its outcome.
                }
            }

            if (!_pauses.TryHold(op))
            {
                _gates.Enter(op, id.Family);
            }
        }
        else if (op.Op.Steps[0] is PauseOp pause)
        {
            _pauses.Begin(op, pause);
        }
        else if (op.Op.Steps[0] is ResumeOp resume)
        {
            _pauses.End(op, resume);
        }
        else
        {
            _reads.List(op);
        }
    }

    /// <summary>Whether a running read overlaps the data that the operation would change.</summary>
    private bool IsRead(WaitingOp op, ObjectId id, ObjectGate gate) =>
        gate.Readers > 0 && gate.IsRead(OpRange.WithGrowth(op.Range, _pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat) ? stat : null));

    /// <summary>Starts an operation that has reached its turn at its object.</summary>
    /// <returns>False if it must keep waiting.</returns>
    public bool TryRun(WaitingOp op, ObjectId id, ObjectGate gate)
    {
        bool mustWait = gate.Exclusive is not null || (op.NeedsQuiet && gate.WritesInFlight > 0)
            || (op.IsWrite ? IsRead(op, id, gate) : gate.IsWritten(op.Range));
        if (mustWait || _gates.MustWaitForCatalog(id, gate))
        {
            return false;
        }

        if (_pg.Missing.Contains(id) || (op.IsWrite && !_progress.CanWrite(id)))
        {
            if (op.IsWrite && _writes.RefusalWhenFull(op.Op) is not null)
            {
                // The write will be refused, so there is no need to recover the object first, least of all to a full OSD.
                return _writes.TryWrite(op, id, gate, null);
            }

            _recovery.Need(id);
            return false;
        }

        return op.IsWrite ? _writes.TryWrite(op, id, gate, null) : _reads.TryRead(op, id, gate, null);
    }
}

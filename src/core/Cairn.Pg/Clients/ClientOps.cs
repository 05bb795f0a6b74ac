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
/// Lets client operations in: those that come while the PG does not serve wait here; then each takes its turn at
/// its object (<see cref="ObjectGates"/>) and is executed (<see cref="ClientReads"/>, <see cref="ClientWrites"/>).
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

    /// <summary>The map by whose bans, capabilities and writers those who wait were last judged.</summary>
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

    /// <summary>All that was under way or waiting starts over in the next interval, if this OSD is still the primary then.</summary>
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
            .. _waitingForService, // Came last: while the cluster is paused, say, what had begun is under way still.
        ];
        _takenBack.Clear();
        _reads.ForgetLeaseWaits();
        _gates.Clear();
        _pauses.Clear();
    }

    /// <summary>A write whose interval ended before it was committed. It may be in the log of the next one, or not.</summary>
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

    /// <summary>The pool is gone, and the PG with it.</summary>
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

    /// <summary>Serving may have begun: go on with those who waited for it.</summary>
    public void OnServing()
    {
        if (_waitingForService.Count > 0 && CanServe)
        {
            List<WaitingOp> ops = _waitingForService;
            _waitingForService = [];
            ops.ForEach(Start);
        }
    }

    /// <summary>Gives back what waits for the PG to serve, but for clients that obey no order to back off.</summary>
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

    /// <summary>A copy has no room any more: who waits for an object to be copied there need not.</summary>
    public void OnFull()
    {
        ObjectId[] awaited = [.. _gates.All.Where(static g => g.Value.Waiting.Count > 0).Select(static g => g.Key)];
        Array.ForEach(awaited, _gates.OnFree);
    }

    /// <summary>Each operation inside, and what it waits for.</summary>
    public IEnumerable<(RequestId Id, string WaitsFor)> Describe()
    {
        foreach (WaitingOp op in _waitingForService)
        {
            yield return (op.Op.Id, "the PG to be active");
        }

        foreach (WaitingOp op in _pauses.Held)
        {
            yield return (op.Op.Id, "a snapshot that is being made");
        }

        foreach (var (id, gate) in _gates.All)
        {
            if (gate.Exclusive is { } exclusive)
            {
                yield return (exclusive.Op.Id, $"data of {id} to compare with");
            }

            foreach (WaitingOp op in gate.Waiting)
            {
                yield return (op.Op.Id, $"{id}: {ReasonAt(id, gate)}");
            }
        }

        foreach (WaitingOp op in _reads.UnderWay)
        {
            yield return (op.Op.Id, $"data of {op.Op.Object}");
        }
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

    private string ReasonAt(ObjectId id, ObjectGate gate) =>
        _pg.Missing.Contains(id) ? "missing here"
        : !_progress.CanWrite(id) ? "degraded, or being copied"
        : gate.Exclusive is not null ? "a compare before it"
        : gate.Readers > 0 ? $"{gate.Readers} readers"
        : gate.WritesInFlight > 0 ? $"{gate.WritesInFlight} writes not committed"
        : _reads.IsWaitingForLease(id) ? "the read lease" : "its turn";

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

    /// <remarks>An op chosen by a map with another primary is the client's to resend: it may have been done there already.</remarks>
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
                // Now: while it waits for its object, the log may forget it.
                op.Done = _pg.Log.TryFindRequest(op.Id, out DupEntry done) ? done : null;
                if (op.Done is null && _pg.Log.RemembersAllSince(_pg.NowMs - sinceMs))
                {
                    op.InDoubtSinceMs = null; // It has not been applied, and from here on the log has whatever becomes of it.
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

    /// <summary>Whether somebody reads what the operation would change.</summary>
    private bool IsRead(WaitingOp op, ObjectId id, ObjectGate gate) =>
        gate.Readers > 0 && gate.IsRead(OpRange.WithGrowth(op.Range, _pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat) ? stat : null));

    /// <summary>Begins an operation whose turn it is at its object.</summary>
    /// <returns>False if it must go on waiting.</returns>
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
                // Refused: for that nothing has to be whole, nor be copied to where no room is.
                return _writes.TryWrite(op, id, gate, null);
            }

            _recovery.Need(id);
            return false;
        }

        return op.IsWrite ? _writes.TryWrite(op, id, gate, null) : _reads.TryRead(op, id, gate, null);
    }
}

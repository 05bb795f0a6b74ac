using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Info;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Ops;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>The backend of an erasure-coded pool. The README in this directory describes the design.</summary>
internal sealed class ErasureBackend : PoolBackend
{
    private const long MemoryRetryMs = 10;

    /// <summary>
    /// A write reserves this many times the size of the data that it reads, because it usually encodes that data
    /// again, as in a rollback.
    /// </summary>
    private const int MemoryPerByteRead = 3;

    private readonly PgCore _pg;
    private readonly PendingWrites _pending;
    private readonly ShardCommitter _committer;
    private readonly ShardServer _server;
    private readonly ShardPushBuilder _pushes;
    private readonly ShardScrubComparer _scrubComparer;

    /// <summary>
    /// The primary's messages that wait for a later input, in which the writes that have just been applied are visible.
    /// </summary>
    private readonly List<DeferredMessage> _deferred = [];

    private readonly List<MemoryWaiter> _waitingForMemory = [];

    /// <summary>Whether the message that is being routed comes from the front of <see cref="_deferred"/>.</summary>
    private bool _isRoutingDeferred;

    /// <summary>The operation for which <see cref="ClientCatalog"/> lists extents.</summary>
    private ShardedOp? _executing;

    public ErasureBackend(PgCore pg, bool isStored)
    {
        _pg = pg;
        _pending = new PendingWrites(pg, isStored);
        _committer = new ShardCommitter(pg, _pending);
        _server = new ShardServer(pg);
        _pushes = new ShardPushBuilder(this, pg);
        _scrubComparer = new ShardScrubComparer(this, pg);
        Locator = new ShardLocator(pg);
        Reader = new ShardReader(this, pg, _server, _pushes);
        Catalog = new ShardCatalog(pg.Environment.Catalog);
        ClientCatalog = new ShardCatalog(pg.Environment.Catalog, query => _executing!.ListExtents(query));
    }

    public override int DataShards => _pg.Pool.DataShards;

    public ReedSolomon Code => field ??= new ReedSolomon(DataShards, _pg.Pool.Size - DataShards);

    public ShardLayout Layout => new(DataShards, _pg.Pool.StripeUnitBytes);

    public ShardLocator Locator { get; }

    public ShardReader Reader { get; }

    public override IObjectCatalog Catalog { get; }

    public override IObjectCatalog ClientCatalog { get; }

    public override IReadOnlyCollection<Eversion> PendingVersions => _pending.Versions;

    /// <remarks>
    /// A binding activation applies the last writes. Below min_size, that can leave too few shards of either version if
    /// another shard fails, so it is done only if recovery or backfill needs it.
    /// </remarks>
    public override bool IsActivationBinding => _pg.HasMinSize || !_pg.BackfillTargets.IsEmpty || Locator.Missing.Any();

    public override IEnumerable<MissingItem> Unfound =>
        Locator.Missing.Where(m => Locator.FindRecoverySources(m.Object, m.Need).Count == 0);

    public override ActingChoice? ChooseActing(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies)
    {
        Eversion applied = _committer.NewestApplied;
        return ShardChoice.Calculate(copies, _pg.Whoami, _pg.Interval, _pg.Pool, applied, _committer.LastCommitPoint);
    }

    public override void OnLogMerged(StoreTransaction transaction, LogMergeResult result) =>
        _committer.OnLogMerged(transaction, result);

    public override void SplitOut(
        PoolBackend child,
        Func<ObjectId, bool> belongsToChild,
        StoreTransaction childTransaction,
        StoreTransaction parentTransaction
    )
    {
        var childBackend = (ErasureBackend)child;
        childBackend._committer.LastCommitPoint = _committer.LastCommitPoint;
        _pending.SplitOut(childBackend._pending, belongsToChild, childTransaction, parentTransaction);
    }

    public override void EndInterval()
    {
        _committer.EndInterval();
        Reader.EndInterval();
        _deferred.Clear();
        _waitingForMemory.Clear();
        _server.EndInterval();
        Locator.EndInterval();
    }

    public override void OnTick()
    {
        if (_deferred.Count > 0)
        {
            RouteNextDeferred();
        }
        else
        {
            _committer.PollIfIdle();
        }

        Reader.OnTick();

        if (_waitingForMemory.Count > 0)
        {
            ResumeOpWaitingForMemory();
        }
    }

    public override PgMessage Address(PeerId to, PgMessage message)
    {
        PgId receiver = _pg.Id with { Shard = to.Shard };
        if (message is PgNotify notify)
        {
            return notify with
            {
                Pg = receiver,
                FromShard = _pg.Id.Shard,
                CommittedThrough = _pending.LastApplied,
                LastCommitPoint = _committer.LastCommitPoint,
            };
        }

        return message with
        {
            Pg = receiver,
            FromShard = _pg.Id.Shard,
            CommittedThrough = _pg.IsActive ? _committer.Committed : null,
        };
    }

    public override bool TryIntercept(PeerId from, PgMessage message)
    {
        if (from != _pg.Interval.Primary)
        {
            return TryHandle(from, message);
        }

        // The primary's messages must stay in order, so a new one waits behind those that are already deferred.
        if (_deferred.Count > 0 && !_isRoutingDeferred)
        {
            Defer(from, message);
            return true;
        }

        bool hasAppliedWrites = _committer.ApplyWritesBefore(message);
        if (hasAppliedWrites)
        {
            Defer(from, message);
            return true;
        }

        return TryHandle(from, message);
    }

    /// <remarks>
    /// Only the monitors may use an omap, because it is stored whole on every shard. That is affordable for their
    /// backup of the pool's volume catalog.
    /// </remarks>
    public override string? GetUnsupportedReason(WaitingOp op)
    {
        if (!op.Op.Steps.Any(UsesOmap) || op.Client.IsMonitor)
        {
            return null;
        }

        return $"pool '{_pg.Pool.Name}' is erasure-coded and does not support omap; "
            + "use xattrs, or an object in a replicated pool";
    }

    public override bool IsReadable(ObjectId id)
    {
        if (!Locator.IsMissingAnywhere(id))
        {
            return true;
        }

        if (!_pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat))
        {
            return true;
        }

        List<PeerId> copies = Locator.FindCopies(id, stat.Version);
        return Locator.HasEnoughShards(copies);
    }

    public override bool IsRecoverable(ObjectId id)
    {
        if (!_pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat))
        {
            return true;
        }

        return Locator.FindRecoverySources(id, stat.Version).Count > 0;
    }

    public override bool CanWriteDegraded(ObjectId id) => !Locator.IsMissingAnywhere(id);

    public override void BeginExecution(WaitingOp op, ObjectId id)
    {
        ObjectStat? head = _pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat) ? stat : null;

        // What earlier executions have gathered is valid only while the object is unchanged.
        var sharded = (ShardedOp?)op.BackendState;
        if (sharded is null || sharded.Head != head)
        {
            sharded = new ShardedOp(this, id, head, length => _pg.Environment.Allocate(op.ConnectionToken, length));
            op.BackendState = sharded;
        }

        _executing = sharded;
        sharded.BeginExecution();
    }

    /// <remarks>An execution is also repeated if it is a write that must wait for memory.</remarks>
    public override bool NeedsGather(WaitingOp op, OpOutcome outcome, StoreTransaction changes)
    {
        ShardedOp sharded = GetShardedOp(op);
        bool needsShards = sharded.NeedsGather(outcome.NeedsData ? null : changes);

        sharded.AwaitedBytes = 0;
        long bytes = op.IsWrite ? EstimateWriteMemory(sharded, outcome) : 0;
        if (bytes != 0)
        {
            bool isReserved = _pg.Environment.TryReserve(op.ConnectionToken, bytes);
            sharded.AwaitedBytes = isReserved ? 0 : bytes;
        }

        return needsShards || sharded.AwaitedBytes > 0;
    }

    public override void Gather(WaitingOp op, Action<string?> callback)
    {
        ShardedOp sharded = GetShardedOp(op);
        if (sharded.AwaitedBytes == 0)
        {
            sharded.Gather(callback);
            return;
        }

        _waitingForMemory.Add(new MemoryWaiter(op, callback));
        _pg.WakeAt(_pg.NowMs + MemoryRetryMs);
    }

    [Borrows(Until.RequestEnds)]
    public override void Read(
        WaitingOp op,
        ObjectId state,
        IReadOnlyList<DataExtent> extents,
        Action<string?, ReadOnlyMemory<byte>[]> callback
    )
    {
        Func<int, Memory<byte>> allocate = GetShardedOp(op).Allocate;
        ShardedRead read = new(Layout, extents, allocate);
        _pg.Catalog.TryStat(_pg.Id, state.HeadId, out ObjectStat head);

        GatherRequest request = new(state, head.Version, read.ListShardRanges(), Queries: [])
        {
            Allocate = allocate,
            Sink = read.Scatter,
        };
        Reader.Gather(request, result => callback(result.Error, result.Error is null ? read.GetData() : []));
    }

    public override StoreTransaction[]? Encode(WaitingOp op, StoreTransaction changes) =>
        changes.IsEmpty ? null : GetShardedOp(op).Encode(changes);

    /// <remarks>
    /// The deletion of an unfound object is applied at once, because it destroys nothing that could be read.
    /// </remarks>
    public override void AddWrite(StoreTransaction transaction, LogEntry entry, StoreTransaction changes)
    {
        if (changes.IsEmpty || entry.Kind == LogEntryKind.LostDelete)
        {
            transaction.Append(changes);
        }
        else
        {
            _pending.Add(transaction, entry, changes);
        }
    }

    public override void BeginWrite(StoreTransaction transaction) => _committer.BeginWrite(transaction);

    public override bool TryCommit(Eversion version) => _committer.TryCommit(version);

    public override PeerId? FindSource(ObjectId id, Eversion need, bool mayGuess)
    {
        foreach (PeerId copy in Locator.FindRecoverySources(id, need))
        {
            if (copy != _pg.Whoami)
            {
                return copy;
            }
        }

        return null;
    }

    public override void BuildPush(
        ObjectId id,
        Eversion version,
        Eversion since,
        ReadAhead? ahead,
        TransferCursor from,
        Action<Push?, string> callback
    )
    {
        Push? outline = _pushes.Outline(id, version, since, from);
        callback(outline, $"version {version} of {id} is not on {_pg.Whoami}");
    }

    public override void CompletePush(Push push, PeerId target, Action<Push?, string> callback) =>
        _pushes.Fill(push, target.Shard.Value, without: null, callback);

    public override void OnPushReceived(ObjectId id) => _server.OnOverwrite(id);

    public override ulong GetStoredBytes(ulong size) => Layout.GetShardBytes(0, size);

    /// <summary>Returns how many bytes of a head or clone a shard holds, or 0 if it does not exist.</summary>
    public ulong GetStoredBytes(ObjectId state, int shard) =>
        _pg.Catalog.TryStat(_pg.Id, state, out ObjectStat stat) ? Layout.GetShardBytes(shard, stat.Size) : 0;

    public override ScrubEntry AddToDigest(ScrubEntry entry, ulong seed, ulong offset, ReadOnlyMemory<byte> data)
    {
        if (entry.Signature is null)
        {
            ulong signatureBytes = Math.Min(ShardSignature.Bytes, GetStoredBytes(entry.Size));
            entry = entry with { Signature = new byte[signatureBytes] };
        }

        ShardSignature.Add(entry.Signature, seed, offset, data);
        return entry;
    }

    public override InconsistentObject? FindInconsistency(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    ) => _scrubComparer.FindInconsistency(id, copies, all);

    private static ShardedOp GetShardedOp(WaitingOp op) => (ShardedOp)op.BackendState!;

    private static bool UsesOmap(ObjectOp step)
    {
        bool readsOmap = step is OmapGetKeysOp or OmapGetRangeOp or OmapCompareOp;
        bool writesOmap = step is OmapSetOp or OmapAddOp or OmapRemoveKeysOp or OmapRemoveRangeOp or OmapClearOp;
        return readsOmap || writesOmap;
    }

    private static long EstimateWriteMemory(ShardedOp sharded, OpOutcome outcome)
    {
        if (outcome.NeedsData)
        {
            return MemoryPerByteRead * outcome.RequiredExtents.Sum(static e => (long)e.Length);
        }

        return sharded.BufferBytes;
    }

    /// <summary>Handles the messages that only erasure-coded PGs have.</summary>
    /// <returns>False if the message must be routed to the rest of the PG.</returns>
    private bool TryHandle(PeerId from, PgMessage message)
    {
        switch (message)
        {
            case ShardRead request:
                OnShardRead(from, request);
                return true;
            case ShardReadReply reply:
                Reader.OnReply(reply);
                return true;
            case CommitPoll poll:
                OnCommitPoll(from, poll);
                return true;
            case PgNotify notify:
                _committer.OnNotify(notify);
                return false;
            default:
                return false;
        }
    }

    private void OnShardRead(PeerId from, ShardRead request)
    {
        if (from == _pg.Interval.Primary)
        {
            _server.Serve(request, reply => _pg.Send(from, reply));
        }
    }

    /// <summary>The active primary returns the poll, and <see cref="Address"/> adds the committed version.</summary>
    private void OnCommitPoll(PeerId from, CommitPoll poll)
    {
        if (_pg.IsActive)
        {
            _pg.Send(from, poll with { Epoch = _pg.Map.Epoch });
        }
    }

    private void Defer(PeerId from, PgMessage message)
    {
        // A message that is deferred again keeps its place at the front.
        int position = _isRoutingDeferred ? 0 : _deferred.Count;
        _deferred.Insert(position, new DeferredMessage(from, Owned.Copy(message)));
        _pg.WakeAt(_pg.NowMs);
    }

    private void RouteNextDeferred()
    {
        DeferredMessage next = _deferred[0];
        _deferred.RemoveAt(0);

        _isRoutingDeferred = true;
        _pg.Router.OnMessage(next.From, next.Message.Value, canAct: true);
        _isRoutingDeferred = false;

        if (_deferred.Count > 0)
        {
            _pg.WakeAt(_pg.NowMs);
        }
    }

    /// <summary>Resumes the first operation whose memory can be reserved. The others wait for a later tick.</summary>
    private void ResumeOpWaitingForMemory()
    {
        for (int i = 0; i < _waitingForMemory.Count; i++)
        {
            MemoryWaiter waiter = _waitingForMemory[i];
            long bytes = GetShardedOp(waiter.Op).AwaitedBytes;
            bool isReserved = _pg.Environment.TryReserve(waiter.Op.ConnectionToken, bytes);
            if (isReserved)
            {
                _pg.WakeAt(_pg.NowMs);
                _waitingForMemory.RemoveAt(i);
                waiter.Resume(null);
                return;
            }
        }

        _pg.WakeAt(_pg.NowMs + MemoryRetryMs);
    }

    private readonly record struct DeferredMessage(PeerId From, Owned<PgMessage> Message);

    private readonly record struct MemoryWaiter(WaitingOp Op, Action<string?> Resume);
}

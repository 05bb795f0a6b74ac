using Cairn.Common;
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
/// <remarks>
/// Work that spans several inputs is an object with a phase, such as a <see cref="ShardedOp"/> or a
/// <see cref="ChunkRebuild"/>. This class starts those objects, and dispatches the messages and ticks that advance
/// them.
/// </remarks>
internal sealed class ErasureBackend : PoolBackend
{
    private const long MemoryRetryMs = 10;

    private readonly PgCore _pg;
    private readonly PendingWrites _pending;
    private readonly ShardCommitter _committer;
    private readonly ShardServer _server;
    private readonly ShardScrubComparer _scrubComparer;

    /// <summary>
    /// The primary's messages that wait for a later input, in which the writes that have just been applied are visible.
    /// The end of an interval empties the queue, so a message's interval need not be checked again.
    /// </summary>
    private readonly Queue<DeferredMessage> _deferred = [];

    private readonly List<ShardedOp> _waitingForMemory = [];

    public ErasureBackend(PgCore pg, bool isStored)
    {
        _pg = pg;
        _pending = new PendingWrites(pg, isStored);
        _committer = new ShardCommitter(pg, _pending);
        _server = new ShardServer(this, pg);
        _scrubComparer = new ShardScrubComparer(this, pg);
        Pushes = new ShardPushBuilder(this, pg);
        Locator = new ShardLocator(pg);
        Reader = new ShardReader(this, pg, _server);
        Catalog = new ShardCatalog(pg.Environment.Catalog);
    }

    public override int DataShards => _pg.Pool.DataShards;

    public ReedSolomon Code => field ??= new ReedSolomon(DataShards, _pg.Pool.Size - DataShards);

    public ShardLayout Layout => new(DataShards, _pg.Pool.StripeUnitBytes);

    public ShardLocator Locator { get; }

    public ShardReader Reader { get; }

    public ShardPushBuilder Pushes { get; }

    public override IObjectCatalog Catalog { get; }

    public override IReadOnlyCollection<Eversion> PendingVersions => _pending.Versions;

    /// <remarks>
    /// A binding activation applies the last writes. Below min_size, that can leave too few shards of either version if
    /// another shard fails, so it is done only if recovery or backfill needs it.
    /// </remarks>
    public override bool IsActivationBinding => _pg.HasMinSize || !_pg.BackfillTargets.IsEmpty || Locator.Missing.Any();

    public override IEnumerable<MissingItem> Unfound => Locator.Missing.Where(Locator.IsUnfound);

    public override ActingChoice? ChooseActing(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies)
    {
        Eversion applied = _committer.NewestApplied;
        return ShardChoice.Calculate(copies, _pg.Whoami, _pg.Interval, _pg.Pool, applied, _committer.LastCommitPoint);
    }

    public override UnsafeWrites? FindUnsafeWrites(ActingChoice choice)
    {
        CommitPoint? commitPoint = _committer.LastCommitPoint;
        Eversion acknowledgedLimit = ShardChoice.GetAcknowledgedLimit(
            commitPoint,
            choice.Started.Interval,
            _pg.Interval
        );
        return new UnsafeWriteFinder(_pg).Find(_committer.NewestApplied, acknowledgedLimit);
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
        Invariant.Require(
            childBackend.PendingVersions.Count == 0,
            $"pg {childBackend._pg.Id} must have no pending writes before it is split from pg {_pg.Id}"
        );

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
    }

    /// <summary>
    /// Continues the work that waits for a tick: a message from the primary that could not be handled on arrival
    /// (deferred), the running gathers (reads from several shards), and a write that needs memory.
    /// </summary>
    public override void OnTick()
    {
        if (_deferred.Count > 0)
        {
            RetryDeferred();

            // Only one message is retried in each tick, so the remaining ones need another.
            if (_deferred.Count > 0)
            {
                _pg.WakeAt(_pg.NowMs);
            }
        }
        else
        {
            // If a stored write has waited too long, this asks the primary whether it is committed.
            _committer.PollIfIdle();
        }

        Reader.OnTick();
        Locator.OnTick();

        if (_waitingForMemory.Count > 0)
        {
            ResumeOpWaitingForMemory();
        }
    }

    /// <summary>
    /// Returns an outgoing message with the shards of its sender and receiver, and with what this shard knows about
    /// committed writes.
    /// </summary>
    public override PgMessage Address(PeerId to, PgMessage message)
    {
        PgId receiver = _pg.Id with { Shard = to.Shard };

        // A notify reports this shard's state to the primary. Here CommittedThrough is the newest write applied to this
        // shard's data, which cannot be discarded. LastCommitPoint is how far a primary is known to have committed.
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

        // In other messages, CommittedThrough is the version up to which every shard has logged the writes, so that the
        // receiver may apply them. Only the active primary knows it.
        return message with
        {
            Pg = receiver,
            FromShard = _pg.Id.Shard,
            CommittedThrough = _pg.IsActive ? _committer.Committed : null,
        };
    }

    /// <summary>
    /// Handles the messages that only erasure-coded PGs have, and defers a message from the primary that must not be
    /// handled yet.
    /// </summary>
    /// <returns>True if the message was handled or deferred, and false if the caller must route it.</returns>
    public override bool TryIntercept(PeerId from, PgMessage message)
    {
        if (from != _pg.Interval.Primary)
        {
            return TryHandle(from, message);
        }

        // The primary's messages must stay in order, so a new one waits behind those that are already deferred.
        if (_deferred.Count > 0)
        {
            Defer(from, message);
            return true;
        }

        // This call applies the stored writes that the message shows to be committed. The message must see their
        // result, but changes to the store become readable only when the PG handles its next event.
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

    public override bool LacksOnlyBlocks(MissingItem unfound) =>
        Locator.HasEnoughShards(Locator.FindCopies(unfound.Object, unfound.Need));

    public override bool CanWriteDegraded(ObjectId id) => !Locator.IsMissingAnywhere(id);

    public override IObjectCatalog BeginExecution(WaitingOp op, ObjectId id)
    {
        ObjectStat? head = _pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat) ? stat : null;

        // What earlier executions have gathered is valid only while the object is unchanged.
        var sharded = (ShardedOp?)op.BackendState;
        if (sharded is null || sharded.Head != head)
        {
            sharded = new ShardedOp(this, _pg, op, id, head);
            op.BackendState = sharded;
        }

        sharded.BeginExecution();
        return sharded.Catalog;
    }

    /// <remarks>An execution is also repeated if it is a write that must wait for memory.</remarks>
    public override bool NeedsGather(WaitingOp op, OpOutcome outcome, StoreTransaction changes) =>
        GetShardedOp(op).EndExecution(outcome, changes);

    public override OpError? GetPlanError(WaitingOp op) => GetShardedOp(op).PlanError;

    public override void Gather(WaitingOp op, Action<string?> callback)
    {
        ShardedOp sharded = GetShardedOp(op);
        if (!sharded.NeedsMemory)
        {
            sharded.Gather(callback);
            return;
        }

        sharded.WaitForMemory(callback);
        _waitingForMemory.Add(sharded);
        _pg.WakeAt(_pg.NowMs + MemoryRetryMs);
    }

    public override void Read(
        WaitingOp op,
        ObjectId state,
        IReadOnlyList<DataExtent> extents,
        Action<string?, ReadOnlyMemory<byte>[]> callback
    ) => GetShardedOp(op).Read(state, extents, callback);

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
        Push? outline = Pushes.Outline(id, version, since, from);
        callback(outline, $"version {version} of {id} is not on {_pg.Whoami}");
    }

    public override void CompletePush(RecoveryOp transfer, Push push, PeerId target, Action<Push?, string> callback)
    {
        ChunkRebuild rebuild = new(this, transfer, push, target.Shard.Value, callback);
        rebuild.Start();
    }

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

    public override void CheckInvariants()
    {
        _pending.CheckInvariants();

        Eversion committed = _committer.Committed ?? Eversion.Zero;
        Invariant.Require(
            committed <= _pg.Log.Head,
            $"pg {_pg.Id} must have logged all writes up to the committed version {committed}"
        );
    }

    private static ShardedOp GetShardedOp(WaitingOp op) => (ShardedOp)op.BackendState!;

    private static bool UsesOmap(ObjectOp step)
    {
        bool readsOmap = step is OmapGetKeysOp or OmapGetRangeOp or OmapCompareOp;
        bool writesOmap = step is OmapSetOp or OmapAddOp or OmapRemoveKeysOp or OmapRemoveRangeOp or OmapClearOp;
        return readsOmap || writesOmap;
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
            _server.Serve(request, requester: from);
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
        _deferred.Enqueue(new DeferredMessage(from, Owned.Copy(message)));
        _pg.WakeAt(_pg.NowMs);
    }

    /// <summary>Delivers the oldest of the primary's deferred messages, unless it must wait again.</summary>
    private void RetryDeferred()
    {
        DeferredMessage oldest = _deferred.Peek();
        PgMessage message = oldest.Message.Value;

        bool hasSenderStoppedOrRestarted = !_pg.Router.IsFromCurrentIncarnation(oldest.From, message);
        if (hasSenderStoppedOrRestarted)
        {
            _deferred.Dequeue();
            return;
        }

        // This call applies the stored writes that the message shows to be committed. The message must see their
        // result, which becomes readable only when the PG handles its next event.
        bool hasAppliedWrites = _committer.ApplyWritesBefore(message);
        if (hasAppliedWrites)
        {
            // The message stays at the front of the queue. The next tick finds its writes applied, and delivers it.
            _pg.WakeAt(_pg.NowMs);
            return;
        }

        _deferred.Dequeue();
        Deliver(oldest.From, message);
    }

    /// <summary>Handles a message here if it is specific to erasure coding, and otherwise routes it.</summary>
    private void Deliver(PeerId from, PgMessage message)
    {
        bool isHandled = TryHandle(from, message);
        if (!isHandled)
        {
            _pg.Router.Route(from, message);
        }
    }

    /// <summary>Resumes the first operation whose memory can be reserved. The others wait for a later tick.</summary>
    private void ResumeOpWaitingForMemory()
    {
        for (int i = 0; i < _waitingForMemory.Count; i++)
        {
            ShardedOp sharded = _waitingForMemory[i];
            sharded.RequestMemory();
            if (!sharded.NeedsMemory)
            {
                _pg.WakeAt(_pg.NowMs);
                _waitingForMemory.RemoveAt(i);
                sharded.OnMemoryReserved();
                return;
            }
        }

        _pg.WakeAt(_pg.NowMs + MemoryRetryMs);
    }

    private readonly record struct DeferredMessage(PeerId From, Owned<PgMessage> Message);
}

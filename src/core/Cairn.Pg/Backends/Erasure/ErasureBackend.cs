using System.Collections.Immutable;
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

    private readonly PgCore _pg;
    private readonly PendingWrites _pending;
    private readonly ShardServer _server;
    private readonly ShardPushBuilder _pushes;

    /// <summary>
    /// The messages that wait for the next input, in which the writes that have just been applied are visible.
    /// </summary>
    private readonly List<(PeerId From, Owned<PgMessage> Message)> _deferred = [];
    private readonly List<(WaitingOp Op, Action<string?> Resume)> _waitingForMemory = [];

    /// <summary>
    /// The version up to which all shards of this interval have the log. It is null until they have all been activated.
    /// </summary>
    private Eversion? _committed;

    /// <summary>The newest write that another shard has reported as applied.</summary>
    private Eversion _appliedElsewhere;

    /// <summary>
    /// The commit point of the latest interval that this shard has led, or that another shard has reported.
    /// </summary>
    private CommitPoint? _lastCommitPoint;
    private ulong _appliedInInput;
    private long _polledAtMs;
    private bool _isRoutingDeferred;
    private ShardedOp? _executing;

    public ErasureBackend(PgCore pg, bool isStored)
    {
        _pg = pg;
        (_pending, _server, _pushes, Locator) = (new(pg, isStored), new(pg), new(this, pg), new(pg));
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
    /// Below min_size, applying the last writes can leave too few shards of either version if another one fails.
    /// Recovery needs it, though.
    /// </remarks>
    public override bool IsActivationBinding => _pg.HasMinSize || !_pg.BackfillTargets.IsEmpty || Locator.Missing.Any();

    public override IEnumerable<MissingItem> Unfound =>
        Locator.Missing.Where(m => Locator.FindRecoverySources(m.Object, m.Need).Count == 0);

    public override ActingChoice? ChooseActing(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies)
    {
        Eversion applied = _appliedElsewhere > _pending.LastApplied ? _appliedElsewhere : _pending.LastApplied;
        return ShardChoice.Calculate(copies, _pg.Whoami, _pg.Interval, _pg.Pool, applied, _lastCommitPoint);
    }

    /// <summary>An object is written again only after its previous write has been committed.</summary>
    public override void OnLogMerged(StoreTransaction transaction, LogMergeResult result)
    {
        bool IsKept(Eversion version) =>
            (version <= result.CommonVersion && _pg.Log.Contains(version)) || result.Restored.Contains(version);
        foreach (LogEntry entry in result.Added.Where(static e => e.ChangesObject))
        {
            _pending.Commit(transaction, entry.Object, version => version < entry.Version && IsKept(version));
        }
    }

    public override void SplitOut(
        PoolBackend child,
        Func<ObjectId, bool> belongsToChild,
        StoreTransaction childTransaction,
        StoreTransaction parentTransaction
    )
    {
        var childBackend = (ErasureBackend)child;
        childBackend._lastCommitPoint = _lastCommitPoint;
        _pending.SplitOut(childBackend._pending, belongsToChild, childTransaction, parentTransaction);
    }

    public override void EndInterval()
    {
        _committed = null;
        Reader.EndInterval();
        _deferred.Clear();
        _waitingForMemory.Clear();
        _server.EndInterval();
        Locator.EndInterval();
    }

    public override void OnTick()
    {
        if (_deferred is [var (from, message), ..])
        {
            _deferred.RemoveAt(0);
            _isRoutingDeferred = true;
            _pg.Router.OnMessage(from, message.Value, canAct: true);
            _isRoutingDeferred = false;
            if (_deferred.Count > 0)
            {
                _pg.WakeAt(_pg.NowMs);
            }
        }
        else if (
            _pg.State is ReplicaActive
            && _pending.OldestStoredAtMs is { } storedAtMs
            && _pg.NowMs - Math.Max(_polledAtMs, storedAtMs) >= _pg.Options.ResendMs
        )
        {
            _polledAtMs = _pg.NowMs;
            _pg.Send(_pg.Interval.Primary, new CommitPoll { Pg = _pg.Id, Epoch = _pg.Map.Epoch });
        }

        Reader.OnTick();
        if (_waitingForMemory.Count > 0)
        {
            int next = _waitingForMemory.FindIndex(w =>
                _pg.Environment.TryReserve(w.Op.ConnectionToken, ((ShardedOp)w.Op.BackendState!).AwaitedBytes)
            );
            _pg.WakeAt(_pg.NowMs + (next < 0 ? MemoryRetryMs : 0));
            if (next >= 0)
            {
                Action<string?> resume = _waitingForMemory[next].Resume;
                _waitingForMemory.RemoveAt(next);
                resume(null);
            }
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
                LastCommitPoint = _lastCommitPoint,
            };
        }

        return message with
        {
            Pg = receiver,
            FromShard = _pg.Id.Shard,
            CommittedThrough = _pg.IsActive ? _committed : null,
        };
    }

    public override bool TryIntercept(PeerId from, PgMessage message)
    {
        bool isFromPrimary = from == _pg.Interval.Primary;
        if (isFromPrimary && ((_deferred.Count > 0 && !_isRoutingDeferred) || ApplyWritesBefore(message)))
        {
            _deferred.Insert(_isRoutingDeferred ? 0 : _deferred.Count, (from, Owned.Copy(message)));
            _pg.WakeAt(_pg.NowMs);
            return true;
        }

        switch (message)
        {
            case ShardRead request when isFromPrimary:
                _server.Serve(request, reply => _pg.Send(from, reply));
                break;
            case ShardReadReply reply:
                Reader.OnReply(reply);
                break;
            case PgNotify { CommittedThrough: { } applied } notify:
                _appliedElsewhere = applied > _appliedElsewhere ? applied : _appliedElsewhere;
                LearnCommitPoint(notify.LastCommitPoint);
                return false;
            case CommitPoll when _pg.IsActive:
                _pg.Send(from, message with { Epoch = _pg.Map.Epoch });
                break;
            default:
                return message is ShardRead or CommitPoll;
        }

        return true;
    }

    /// <remarks>
    /// An omap is stored whole on every shard. That is affordable for the monitors' backup of the pool's volume
    /// catalog.
    /// </remarks>
    public override string? GetUnsupportedReason(WaitingOp op) =>
        op.Op.Steps.Any(static s =>
            s
                is OmapSetOp
                    or OmapRemoveKeysOp
                    or OmapClearOp
                    or OmapGetKeysOp
                    or OmapGetRangeOp
                    or OmapCompareOp
                    or OmapAddOp
                    or OmapRemoveRangeOp
        ) && !op.Client.IsMonitor
            ? $"pool '{_pg.Pool.Name}' is erasure-coded and does not support omap; use xattrs, or an object in a replicated pool"
            : null;

    public override bool IsReadable(ObjectId id) =>
        !Locator.IsMissingAnywhere(id)
        || !_pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat)
        || Locator.HasEnoughShards(Locator.FindCopies(id, stat.Version));

    public override bool IsRecoverable(ObjectId id) =>
        !_pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat)
        || Locator.FindRecoverySources(id, stat.Version).Count > 0;

    public override bool CanWriteDegraded(ObjectId id) => !Locator.IsMissingAnywhere(id);

    public override void BeginExecution(WaitingOp op, ObjectId id)
    {
        ObjectStat? head = _pg.Catalog.TryStat(_pg.Id, id, out ObjectStat stat) ? stat : null;
        op.BackendState = _executing =
            op.BackendState is ShardedOp earlier && earlier.Head == head
                ? earlier
                : new ShardedOp(this, id, head, length => _pg.Environment.Allocate(op.ConnectionToken, length));
        _executing.BeginExecution();
    }

    /// <remarks>
    /// A write also waits for memory in this way. What it reads, as in a rollback, it usually encodes again.
    /// </remarks>
    public override bool NeedsGather(WaitingOp op, OpOutcome outcome, StoreTransaction changes)
    {
        ShardedOp state = (ShardedOp)op.BackendState!;
        bool needsShards = state.NeedsGather(outcome.NeedsData ? null : changes);
        long bytes =
            !op.IsWrite ? 0
            : outcome.NeedsData ? 3 * outcome.RequiredExtents.Sum(static e => (long)e.Length)
            : state.BufferBytes;
        state.AwaitedBytes = bytes == 0 || _pg.Environment.TryReserve(op.ConnectionToken, bytes) ? 0 : bytes;
        return needsShards || state.AwaitedBytes > 0;
    }

    public override void Gather(WaitingOp op, Action<string?> callback)
    {
        if (op.BackendState is ShardedOp { AwaitedBytes: 0 } state)
        {
            state.Gather(callback);
        }
        else
        {
            _waitingForMemory.Add((op, callback));
            _pg.WakeAt(_pg.NowMs + MemoryRetryMs);
        }
    }

    [Borrows(Until.RequestEnds)]
    public override void Read(
        WaitingOp op,
        ObjectId state,
        IReadOnlyList<DataExtent> extents,
        Action<string?, ReadOnlyMemory<byte>[]> callback
    )
    {
        Func<int, Memory<byte>> allocate = ((ShardedOp)op.BackendState!).Allocate;
        ByteRange[] wanted = [.. extents.Select(static e => new ByteRange(e.Offset, e.Offset + e.Length))];
        ShardRange[] ranges =
        [
            .. from shard in Enumerable.Range(0, DataShards)
            from range in ByteRange.Merge(wanted.Select(r => Layout.ToShard(shard, r)))
            select new ShardRange(shard, range),
        ];
        Memory<byte>[] buffers = Array.ConvertAll(wanted, r => allocate(r.Length));
        void Scatter(ShardRange read, ReadOnlySpan<byte> data)
        {
            foreach ((ByteRange extent, Memory<byte> buffer) in wanted.Zip(buffers))
            {
                if (Layout.ToShard(read.Shard, extent).Intersect(read.Range) is { IsEmpty: false } part)
                {
                    Layout.CopyToObject(
                        read.Shard,
                        part.From,
                        data.Slice((int)(part.From - read.Range.From), part.Length),
                        extent.From,
                        buffer.Span
                    );
                }
            }
        }

        _pg.Catalog.TryStat(_pg.Id, state.HeadId, out ObjectStat head);
        Reader.Gather(
            new GatherRequest(state, head.Version, ranges, []) { Allocate = allocate, Sink = Scatter },
            result =>
                callback(
                    result.Error,
                    result.Error is null ? [.. buffers.Select(static b => (ReadOnlyMemory<byte>)b)] : []
                )
        );
    }

    public override StoreTransaction[]? Encode(WaitingOp op, StoreTransaction changes) =>
        changes.IsEmpty ? null : ((ShardedOp)op.BackendState!).Encode(changes);

    /// <remarks>Giving up an unfound object destroys nothing that could be read.</remarks>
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

    public override void BeginWrite(StoreTransaction transaction) =>
        _ = _committed is { } version && _pending.Commit(transaction, version);

    public override bool TryCommit(Eversion version)
    {
        StoreTransaction transaction = new();
        _committed = _committed > version ? _committed : version;
        _lastCommitPoint = new CommitPoint(_pg.Interval.Since, _committed.Value);
        if (_pending.Commit(transaction, _committed.Value))
        {
            _appliedInInput = _pg.InputSerial;
            _pg.Durability.Persist(transaction, null);
            _pg.WakeAt(_pg.NowMs);
        }

        return _appliedInInput != _pg.InputSerial;
    }

    public override PeerId? FindSource(ObjectId id, Eversion need, bool mayGuess) =>
        Locator.FindRecoverySources(id, need).Where(copy => copy != _pg.Whoami).Cast<PeerId?>().FirstOrDefault();

    public override void BuildPush(
        ObjectId id,
        Eversion version,
        Eversion since,
        ReadAhead? ahead,
        TransferCursor from,
        Action<Push?, string> callback
    ) => callback(_pushes.Outline(id, version, since, from), $"version {version} of {id} is not on {_pg.Whoami}");

    public override void CompletePush(Push push, PeerId target, Action<Push?, string> callback) =>
        _pushes.Fill(push, target.Shard.Value, without: null, callback);

    public override void OnPushReceived(ObjectId id) => _server.OnOverwrite(id);

    public override ulong GetStoredBytes(ulong size) => Layout.GetShardBytes(0, size);

    public ulong GetStoredBytes(ObjectId state, int shard) =>
        _pg.Catalog.TryStat(_pg.Id, state, out ObjectStat stat) ? Layout.GetShardBytes(shard, stat.Size) : 0;

    public override ScrubEntry AddToDigest(ScrubEntry entry, ulong seed, ulong offset, ReadOnlyMemory<byte> data)
    {
        ulong bytes = Math.Min(ShardSignature.Bytes, GetStoredBytes(entry.Size));
        entry = entry.Signature is null ? entry with { Signature = new byte[bytes] } : entry;
        ShardSignature.Add(entry.Signature, seed, offset, data);
        return entry;
    }

    /// <summary>
    /// With two parity shards or more, a single shard that does not fit is the only one without which the others do.
    /// </summary>
    public override InconsistentObject? FindInconsistency(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    )
    {
        SortedDictionary<PeerId, ScrubEntry> metadata = new(
            copies.ToDictionary(static c => c.Key, static c => c.Value with { Signature = null })
        );
        InconsistentObject? found = ScrubMapComparer.CompareCopies(id, _pg.Whoami, metadata, all);
        ImmutableSortedDictionary<PeerId, ScrubErrors> errors = found?.ErrorsByOsd
            ?? ImmutableSortedDictionary<PeerId, ScrubErrors>.Empty;
        List<PeerId> good = [.. copies.Keys.Where(copy => !errors.ContainsKey(copy))];
        bool Fit(IEnumerable<PeerId> some) =>
            ShardSignature.AreConsistent(Code, [.. some.Select(copy => (copy.Shard.Value, copies[copy].Signature))]);
        if (!Fit(good))
        {
            List<PeerId> suspects = good.FindAll(suspect => Fit(good.Where(copy => copy != suspect)));
            suspects = suspects.Count == 1 ? suspects : good;
            errors = errors.AddRange(
                suspects.Select(static copy => KeyValuePair.Create(copy, ScrubErrors.DataMismatch))
            );
            good = [.. good.Except(suspects)];
        }

        if (errors.IsEmpty)
        {
            return null;
        }

        // The primary must not break a tie. Rebuilt shards get their attributes from it, so its damage is the most
        // likely to spread.
        bool canRepair = Locator.HasEnoughShards(good) && !ScrubMapComparer.IsTied(metadata.Values);
        return new InconsistentObject(
            id,
            canRepair ? good[0] : (PeerId?)null,
            found?.Version ?? copies.First().Value.Version,
            errors
        );
    }

    private void LearnCommitPoint(CommitPoint? reported)
    {
        if (reported is not { } point)
        {
            return;
        }

        if (_lastCommitPoint is not { } known || point.Interval > known.Interval)
        {
            _lastCommitPoint = point;
        }
    }

    /// <summary>
    /// Applies the writes that a message from the primary shows to be committed. A write does that in its own
    /// transaction.
    /// </summary>
    /// <returns>Whether there were any.</returns>
    private bool ApplyWritesBefore(PgMessage message)
    {
        if (_pg.State is ReplicaActive && message.CommittedThrough is { } committed && !(committed < _committed))
        {
            _committed = committed;
        }

        StoreTransaction transaction = new();
        bool hasApplied = message switch
        {
            RepOp or LeaseRequest => false,
            _ => _committed is { } version
                && _pending.Commit(transaction, version, isScanning: message is BackfillScan),
        };

        // A stray, or a backfill target whose log does not reach back to a write, learns that it is committed only from
        // a request for it.
        hasApplied |= message switch
        {
            ShardRead read => _pending.Commit(transaction, read.State.HeadId, v => v == read.Version),
            Pull pull => _pending.Commit(transaction, pull.Object, v => v == pull.Version),
            _ => false,
        };
        if (hasApplied)
        {
            _pg.Durability.Persist(transaction, null);
        }

        return hasApplied;
    }
}

using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Writes;

/// <summary>
/// Replicates the primary's writes. Each is sent to every replica and submitted locally. Writes are committed in order,
/// once they are durable on every replica.
/// </summary>
/// <remarks>
/// Every replica makes writes durable in order, so its progress is a single version: the newest that it has.
/// </remarks>
internal sealed class WriteReplicator(PgContext pg, ObjectLockTable locks, IWriteObserver observer)
{
    /// <summary>A long log is trimmed in steps, so that no single write waits for all of it.</summary>
    private const int MaxTrimBatches = 10;

    /// <summary>
    /// The maximum size of a log that must fit in one message. A replica receives the log in one message, and reports
    /// its own log and missing set in one. Each entry and each missing item is smaller on the wire than the entry is in
    /// memory. A longer message could never be delivered.
    /// </summary>
    private const long MaxLogBytesSent = ObjectLimits.MaxMessageHeaderBytes / 2;

    private readonly Queue<InFlightWrite> _inFlight = [];
    private readonly HashSet<PeerId> _full = [];
    private Eversion _durableLocally;
    private Eversion _awaited;
    private long _resendAtMs;
    private bool _isCommitPostponed;

    /// <summary>The version up to which every write is durable on every replica.</summary>
    public Eversion Committed { get; private set; }

    /// <summary>See <see cref="DeferCleanUntilCommitted"/>.</summary>
    public bool IsAwaitedVersionCommitted => _inFlight.Count == 0 || Committed >= _awaited;

    /// <summary>
    /// The input that submitted the newest write. The write is visible in the catalog from the next input on.
    /// </summary>
    public ulong LastWriteInput { get; private set; }

    public int InFlightCount => _inFlight.Count;

    /// <summary>The writes in flight that the catalog does not show yet.</summary>
    public IEnumerable<InFlightWrite> Unapplied =>
        pg.Backend.PendingVersions is var pending ? _inFlight.Where(w => pending.Contains(w.Entry.Version)) : [];

    /// <summary>Whether any replica has reported that its store is full.</summary>
    public bool IsReplicaFull => _full.Count > 0;

    public bool IsFull(PeerId replica) => _full.Contains(replica);

    public Eversion NextVersion => new(pg.Interval.Since, pg.Log.Head.Version + 1);

    public void EndInterval()
    {
        foreach (InFlightWrite write in _inFlight)
        {
            observer.OnInterrupted(write);
        }

        _inFlight.Clear();
        _full.Clear();
        _isCommitPostponed = false;
        _durableLocally = default;
        Committed = default;
    }

    /// <summary>Logs a change, sends it to the replicas and submits it locally.</summary>
    /// <param name="changes">The object's changes, without log and info.</param>
    /// <param name="localChanges">Changes for the primary only, which must be stored atomically with the entry.</param>
    /// <param name="shards">The changes of each shard, if they differ. They replace <paramref name="changes"/>.</param>
    public InFlightWrite Submit(
        LogEntry entry,
        StoreTransaction changes,
        long objectDelta,
        long byteDelta,
        StoreTransaction? localChanges = null,
        StoreTransaction[]? shards = null
    )
    {
        Invariant.Require(pg.IsActive, $"pg {pg.Id} must be active before it accepts writes");
        Eversion previous = pg.Log.Head;
        LastWriteInput = pg.InputSerial;
        pg.ObjectCount += objectDelta;
        pg.Bytes += byteDelta;
        pg.Recount?.OnWrite(entry.Object, objectDelta, byteDelta);
        Eversion? trimmedDup = TrimPgLog();
        pg.Log.Append(entry);
        observer.OnLogged(entry.Object);
        RepOp message = new(entry, previous, changes, LogOnly: false, pg.Log.Tail, pg.ObjectCount, pg.Bytes)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
        };
        InFlightWrite write = SendToReplicas(message, shards);
        (write.ObjectDelta, write.ByteDelta) = (objectDelta, byteDelta);

        var transaction = new StoreTransaction();
        pg.Backend.AddWrite(transaction, entry, shards?[pg.Id.Shard.Value] ?? changes);
        if (localChanges is not null)
        {
            transaction.Append(localChanges);
        }

        AddLogUpdate(pg, transaction, entry, trimmedDup);
        _inFlight.Enqueue(write);
        if (_inFlight.Count == 1)
        {
            _resendAtMs = pg.NowMs + pg.Options.ResendMs;
        }

        pg.Durability.PersistWrite(transaction, entry.Version);
        return write;
    }

    /// <summary>Submits a write that no client requested.</summary>
    public InFlightWrite SubmitInternal(
        LogEntry entry,
        StoreTransaction changes,
        long objectDelta,
        long byteDelta,
        StoreTransaction? localChanges = null
    )
    {
        locks.RecordWrite(entry);
        return Submit(entry, changes, objectDelta, byteDelta, localChanges);
    }

    /// <summary>
    /// Keeps the PG from becoming clean until the entries up to this version, which discard missing objects, are
    /// committed. Until then they may be rolled back, and the OSDs that have those objects would be needed again.
    /// </summary>
    public void DeferCleanUntilCommitted(Eversion version) => _awaited = version;

    /// <summary>Adds the PG metadata that goes with every write, on the primary and on replicas.</summary>
    public static void AddLogUpdate(PgContext pg, StoreTransaction transaction, LogEntry entry, Eversion? trimmedDup)
    {
        PgStorage.AddWriteEntry(transaction, entry, new FastInfo(pg.Log.Tail, pg.ObjectCount, pg.Bytes));
        if (trimmedDup is { } version)
        {
            transaction.Add(new TrimLog(version));
            PgStorage.AddRequestAges(transaction, pg.Log);
        }
    }

    public void OnDurableLocally(Eversion version)
    {
        _durableLocally = version;
        AdvanceCommitted();
    }

    public void OnReply(PeerId from, RepOpReply message)
    {
        if (!pg.IsPrimary || !pg.Replicas.Contains(from))
        {
            return;
        }

        if (message.IsStoreFull)
        {
            if (_full.Add(from))
            {
                observer.OnReplicaFull();
            }
        }
        else if (IsReplicaFull)
        {
            _full.Remove(from);
        }

        if (pg.IsActive && message.Committed > pg.Peers[from].Committed)
        {
            pg.Peers[from].SetLastCommitted(message.Committed);
            AdvanceCommitted();
        }
    }

    public InFlightWrite? Find(Eversion version)
    {
        foreach (InFlightWrite write in _inFlight)
        {
            if (write.Entry.Version == version)
            {
                return write;
            }
        }

        return null;
    }

    /// <summary>
    /// Resends the writes that a replica has not acknowledged in time, since either the write or the reply was lost.
    /// </summary>
    public void OnTick()
    {
        if (_isCommitPostponed)
        {
            AdvanceCommitted();
        }

        if (_inFlight.Count == 0 || pg.NowMs < _resendAtMs)
        {
            return;
        }

        _resendAtMs = pg.NowMs + pg.Options.ResendMs;
        foreach (PeerId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            foreach (InFlightWrite write in _inFlight)
            {
                if (write.Entry.Version > peer.Committed)
                {
                    pg.Send(osd, write.GetRepOpForPeer(osd));
                }
            }
        }
    }

    private void AdvanceCommitted()
    {
        Eversion all = _durableLocally;
        foreach (PeerId osd in pg.Replicas)
        {
            Eversion committed = pg.Peers[osd].Committed;
            all = committed < all ? committed : all;
        }

        Invariant.Require(all <= pg.Log.Head, $"pg {pg.Id} must not commit writes that it has not logged");
        _isCommitPostponed = !pg.Backend.TryCommit(all);
        if (_isCommitPostponed)
        {
            LastWriteInput = pg.InputSerial;
            return;
        }

        Committed = all > Committed ? all : Committed;
        while (_inFlight.TryPeek(out InFlightWrite? write) && write.Entry.Version <= Committed)
        {
            _inFlight.Dequeue();
            _resendAtMs = pg.NowMs + pg.Options.ResendMs;
            foreach (var (connectionToken, reply) in write.Replies)
            {
                pg.Effects.Add(new ReplyToClient(connectionToken, reply));
            }

            write.OnCommitted?.Invoke();
            observer.OnCommitted(write.Entry.Object);
        }

        observer.OnCommitsProcessed();
    }

    private InFlightWrite SendToReplicas(RepOp write, StoreTransaction[]? shards)
    {
        LogEntry entry = write.Entry;
        List<(PeerId Copy, RepOp Share)>? others = null;
        foreach (PeerId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            RepOp repOp = GetRepOpForPeer(
                peer,
                shards is null ? write : write with { Transaction = shards[osd.Shard.Value] }
            );
            pg.Send(osd, repOp);
            if (repOp.Have is { } have)
            {
                peer.Missing!.Set(new MissingItem(entry.Object, entry.Version, have));
            }
            else if (entry.IsDelete && peer.Missing!.Remove(entry.Object))
            {
                DeferCleanUntilCommitted(entry.Version);
            }

            if (!ReferenceEquals(repOp, write))
            {
                (others ??= []).Add((osd, repOp));
            }
        }

        return new InFlightWrite(write, others, pg.NowMs);
    }

    /// <summary>
    /// Trims the log. It is kept short while the PG is clean, and otherwise as long as the memory budget allows. Only
    /// committed entries are trimmed, because writes in flight may still have to be rolled back.
    /// </summary>
    /// <returns>The newest version whose dup was dropped, or null.</returns>
    private Eversion? TrimPgLog()
    {
        PgOptions options = pg.Options;
        int excess = pg.Log.Count - options.MinLogEntries;
        if (excess < options.LogTrimBatch)
        {
            return null;
        }

        if (!pg.IsClean)
        {
            long maxBytes = Math.Min(MaxLogBytesSent, options.MaxLogBytes / Math.Max(1, pg.Environment.PgCount()));
            bool isTooLarge = pg.Log.Bytes > maxBytes;
            excess = isTooLarge ? options.LogTrimBatch : pg.Log.Count - options.MaxLogEntries;
            if (excess < options.LogTrimBatch)
            {
                return null;
            }
        }

        excess = Math.Min(excess, MaxTrimBatches * options.LogTrimBatch);
        Eversion to = pg.Log.GetVersionAt(excess - 1);
        return pg.Log.TrimTo(
            to < Committed ? to
                : Committed > pg.Log.Tail ? Committed
                : pg.Log.Tail,
            pg.Options.DupsTracked
        );
    }

    /// <summary>
    /// Returns the part of a write that a replica receives. A replica that does not have the object yet only logs the
    /// change. If backfill has not reached the object, nothing else is needed. If the object is missing on the replica,
    /// the change is added to what it is missing and is pushed during recovery.
    /// </summary>
    private static RepOp GetRepOpForPeer(Peer peer, RepOp write)
    {
        LogEntry entry = write.Entry;
        if (!peer.LastBackfillStarted.Covers(entry.Object))
        {
            return write with { Transaction = new StoreTransaction(), LogOnly = true };
        }

        return entry.Kind == LogEntryKind.Modify && peer.Missing!.TryGet(entry.Object, out MissingItem item)
            ? write with
            {
                Transaction = new StoreTransaction(),
                LogOnly = true,
                Have = item.Have,
            }
            : write;
    }
}

using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Copies;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Writes;

/// <summary>
/// Replicates the primary's writes. Each is sent to every replica and submitted locally. Writes are committed in order, once every copy has
/// them on stable media.
/// </summary>
/// <remarks>Every copy makes writes durable in order, so a copy's progress is one version: the newest it has.</remarks>
internal sealed class Replication(PgContext pg, ObjectGates gates, IWriteWatcher watcher)
{
    /// <summary>A long log is trimmed in steps, so that no single write waits for all of it.</summary>
    private const int TrimBatchesMax = 10;

    /// <summary>
    /// A copy is sent the log in one message, and tells of its own, and of the objects that it lacks, in one. Each entry, and each of
    /// those objects, takes less there than the entry does in memory. Of a longer message nothing would ever arrive.
    /// </summary>
    private const long LogBytesSentMax = ObjectLimits.MessageHeaderBytesMax / 2;

    private readonly Queue<InFlightWrite> _inFlight = [];
    private readonly HashSet<OsdId> _full = [];
    private Eversion _durableHere;
    private Eversion _awaited;
    private long _resendAtMs;

    /// <summary>Every copy durably has every write up to this version.</summary>
    public Eversion Committed { get; private set; }

    /// <summary>See <see cref="AwaitCommitted"/>.</summary>
    public bool AreAwaitedCommitted => _inFlight.Count == 0 || Committed >= _awaited;

    /// <summary>The input that submitted the newest write. The catalog shows the write from the next input on.</summary>
    public ulong SubmittedIn { get; private set; }

    public int InFlightCount => _inFlight.Count;

    /// <summary>Whether some replica has reported that its store is full.</summary>
    public bool IsReplicaFull => _full.Count > 0;

    public bool IsFull(OsdId replica) => _full.Contains(replica);

    public Eversion NextVersion => new(pg.Interval.Since, pg.Log.Head.Version + 1);

    public void EndInterval()
    {
        foreach (InFlightWrite write in _inFlight)
        {
            watcher.OnTakenBack(write);
        }

        _inFlight.Clear();
        _full.Clear();
        _durableHere = default;
        Committed = default;
    }

    /// <summary>Logs a change, sends it to the replicas and submits it here.</summary>
    /// <param name="changes">The object's changes, without log and info.</param>
    /// <param name="here">Changes for this copy only, which must be stored atomically with the entry.</param>
    public InFlightWrite Submit(LogEntry entry, StoreTransaction changes, long objectDelta, long byteDelta, StoreTransaction? here = null)
    {
        Invariant.Require(pg.IsActive, $"pg {pg.Id} is written when all its copies are active");
        Eversion previous = pg.Log.Head;
        SubmittedIn = pg.InputSerial;
        pg.ObjectCount += objectDelta;
        pg.Bytes += byteDelta;
        Eversion? forgotten = Trim();
        pg.Log.Append(entry);
        watcher.OnLogged(entry.Object);
        InFlightWrite write = Send(new RepOp(entry, previous, changes, LogOnly: false, pg.Log.Tail, pg.ObjectCount, pg.Bytes)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
        });

        var transaction = new StoreTransaction().Append(changes);
        if (here is not null)
        {
            transaction.Append(here);
        }

        AddMeta(pg, transaction, entry, forgotten);
        _inFlight.Enqueue(write);
        if (_inFlight.Count == 1)
        {
            _resendAtMs = pg.NowMs + pg.Options.ResendMs;
        }

        pg.Durability.PersistWrite(transaction, entry.Version);
        return write;
    }

    /// <summary>Submits a write that no client asked for.</summary>
    public InFlightWrite SubmitInternal(
        LogEntry entry, StoreTransaction changes, long objectDelta, long byteDelta, StoreTransaction? here = null)
    {
        gates.NoteWrite(entry);
        return Submit(entry, changes, objectDelta, byteDelta, here);
    }

    /// <summary>
    /// Objects were given up by entries up to here. Those may still be undone, and then whoever has such an object is wanted again.
    /// </summary>
    public void AwaitCommitted(Eversion version) => _awaited = version;

    /// <summary>Adds the PG metadata that goes with every write, on the primary and on replicas.</summary>
    public static void AddMeta(PgContext pg, StoreTransaction transaction, LogEntry entry, Eversion? forgotten)
    {
        PgStorage.AddWritten(transaction, entry, new FastInfo(pg.Log.Tail, pg.ObjectCount, pg.Bytes));
        if (forgotten is { } version)
        {
            transaction.Add(new TrimLog(version));
            PgStorage.AddForgotten(transaction, pg.Log);
        }
    }

    public void OnDurableHere(Eversion version)
    {
        _durableHere = version;
        CommitWhatAllHave();
    }

    public void OnReply(OsdId from, RepOpReply message)
    {
        if (!pg.IsPrimary || !pg.Replicas.Contains(from))
        {
            return;
        }

        if (message.IsStoreFull)
        {
            if (_full.Add(from))
            {
                watcher.OnReplicaFull();
            }
        }
        else if (IsReplicaFull)
        {
            _full.Remove(from);
        }

        if (pg.IsActive && message.Committed > pg.Peers[from].Committed)
        {
            pg.Peers[from].Commit(message.Committed);
            CommitWhatAllHave();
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

    /// <summary>Resends the writes that a copy has not acknowledged in time, since either the write or the reply was lost.</summary>
    public void OnTick()
    {
        if (_inFlight.Count == 0 || pg.NowMs < _resendAtMs)
        {
            return;
        }

        _resendAtMs = pg.NowMs + pg.Options.ResendMs;
        foreach (OsdId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            foreach (InFlightWrite write in _inFlight)
            {
                if (write.Entry.Version > peer.Committed)
                {
                    pg.Send(osd, write.ShareOf(osd));
                }
            }
        }
    }

    private void CommitWhatAllHave()
    {
        Eversion all = _durableHere;
        foreach (OsdId osd in pg.Replicas)
        {
            Eversion committed = pg.Peers[osd].Committed;
            all = committed < all ? committed : all;
        }

        Invariant.Require(all <= pg.Log.Head, $"pg {pg.Id} acknowledges only what it has logged");
        Committed = all > Committed ? all : Committed;
        while (_inFlight.TryPeek(out InFlightWrite? write) && write.Entry.Version <= Committed)
        {
            _inFlight.Dequeue();
            _resendAtMs = pg.NowMs + pg.Options.ResendMs;
            foreach (var (connectionToken, reply) in write.Replies)
            {
                pg.Effects.Add(new ReplyToClient(connectionToken, reply));
            }

            write.Then?.Invoke();
            watcher.OnCommitted(write.Entry.Object);
        }

        watcher.OnAllCommitted();
    }

    private InFlightWrite Send(RepOp write)
    {
        LogEntry entry = write.Entry;
        List<(OsdId Copy, RepOp Share)>? others = null;
        foreach (OsdId osd in pg.Replicas)
        {
            Peer copy = pg.Peers[osd];
            RepOp share = ReplicatedCopies.ShareOf(copy, write);
            pg.Send(osd, share);
            if (share.Have is { } have)
            {
                copy.Missing!.Set(new MissingItem(entry.Object, entry.Version, have));
            }
            else if (entry.IsDelete && copy.Missing!.Remove(entry.Object))
            {
                AwaitCommitted(entry.Version);
            }

            if (!ReferenceEquals(share, write))
            {
                (others ??= []).Add((osd, share));
            }
        }

        return new InFlightWrite(write, others, pg.NowMs);
    }

    /// <summary>
    /// Keeps the log at its length: short while all copies have everything, else as long as there is room. Only what everyone has is
    /// trimmed: what is in flight may yet have to be undone.
    /// </summary>
    /// <returns>The newest version forgotten altogether, or null.</returns>
    private Eversion? Trim()
    {
        PgOptions options = pg.Options;
        int excess = pg.Log.Count - options.LogEntriesMin;
        if (excess < options.LogTrimBatch)
        {
            return null;
        }

        if (!pg.IsClean)
        {
            long bytesMax = Math.Min(LogBytesSentMax, options.LogBytesMax / Math.Max(1, pg.Environment.PgCount()));
            bool isTooLarge = pg.Log.Bytes > bytesMax;
            excess = isTooLarge ? options.LogTrimBatch : pg.Log.Count - options.LogEntriesMax;
            if (excess < options.LogTrimBatch)
            {
                return null;
            }
        }

        excess = Math.Min(excess, TrimBatchesMax * options.LogTrimBatch);
        Eversion to = pg.Log.VersionAt(excess - 1);
        return pg.Log.TrimTo(to < Committed ? to : Committed > pg.Log.Tail ? Committed : pg.Log.Tail, pg.Options.DupsTracked);
    }
}

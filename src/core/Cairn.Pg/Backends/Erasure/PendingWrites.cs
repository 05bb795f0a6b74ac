using System.Buffers;
using System.Globalization;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Log;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// The writes that a shard has stored but not applied. If an overwrite replaced the old data at once, a crash could
/// leave fewer than k shards of both the old and the new version, which is the write hole. A shard therefore applies a
/// write only when the primary reports that all shards have it. Until then, undoing the write means discarding it.
/// </summary>
/// <remarks>
/// A write is stored in the PG's metadata. Large data goes to a hidden object instead, from which the store moves it
/// without copying. An object has at most one pending write. A write that peering removes from the log is kept until
/// that peering has completed, because another one may bring it back. A write that is older than the log with which a
/// backfill starts may or may not have been committed, and recovery may need either version. It is kept until the
/// primary reads that version or starts to scan, which it does after recovery.
/// </remarks>
internal sealed class PendingWrites
{
    private const string KeyPrefix = "pending.";
    private const string AppliedKey = "applied";

    private readonly PgContext _pg;

    /// <summary>In version order.</summary>
    private readonly List<Write> _writes = [];

    public PendingWrites(PgContext pg, bool isStored)
    {
        _pg = pg;
        foreach ((_, byte[] value) in isStored ? pg.Environment.Catalog.ListMeta(pg.Id, KeyPrefix, "pending/") : [])
        {
            ByteReader reader = new(value);
            (Eversion version, ObjectId id) = (PgCodec.ReadEversion(ref reader), PgCodec.ReadObjectId(ref reader));
            ReadOnlySpan<byte> header = reader.ReadBytes();
            StoreTransaction changes = StoreTransactionCodec.Decode(header, value.AsMemory(^reader.Remaining));
            _writes.Add(new Write(version, id, Owned.Copy(changes), 0));
        }

        if (isStored && pg.Environment.Catalog.GetMeta(pg.Id, AppliedKey) is { } applied)
        {
            ByteReader reader = new(applied);
            LastApplied = PgCodec.ReadEversion(ref reader);
        }
    }

    /// <summary>
    /// The newest write that was applied because its version was committed. Peering must keep the log up to it.
    /// </summary>
    public Eversion LastApplied { get; private set; }

    public IReadOnlyCollection<Eversion> Versions => _writes.ConvertAll(static w => w.Version);

    /// <summary>When the oldest write was stored, or null if there is none.</summary>
    public long? OldestStoredAtMs => _writes.Count > 0 ? _writes[0].StoredAtMs : null;

    public void Add(StoreTransaction transaction, LogEntry entry, StoreTransaction changes)
    {
        (StoreTransaction deferred, ObjectId holder) = (new(), entry.Object.PendingId);
        bool isSeparate = changes.DataBytes >= _pg.Options.MinPendingObjectBytes;
        foreach (StoreOp op in changes)
        {
            if (op is WriteData write && isSeparate)
            {
                transaction.Add(write with { Object = holder });
                deferred.Add(new MoveData(write.Object, holder, write.Offset, (ulong)write.Data.Length));
            }
            else
            {
                deferred.Add(op);
            }
        }

        if (isSeparate)
        {
            deferred.Add(new RemoveObject(holder));
        }

        // If the interval ends first, the write outlives the client's request.
        _writes.Add(new Write(entry.Version, entry.Object, Owned.Copy(deferred), _pg.NowMs));
        transaction.Add(Encode(_writes[^1]));
    }

    /// <summary>
    /// Applies the writes up to a committed version, and discards those that are no longer in the log.
    /// </summary>
    /// <param name="isScanning">
    /// Whether backfill is about to list the objects, after which no write older than the log may apply.
    /// </param>
    /// <returns>Whether there were any.</returns>
    public bool Commit(StoreTransaction transaction, Eversion committed, bool isScanning = false)
    {
        int kept = _pg.LastBackfill.IsAtStart && !isScanning ? CountOlderThanLog() : 0;
        (int count, Eversion before) = (0, LastApplied);
        for (; kept + count < _writes.Count; count++)
        {
            Write write = _writes[kept + count];
            bool isWanted = _pg.Log.Contains(write.Version) && !_pg.Missing.Contains(write.Object);
            if (isWanted && write.Version > committed)
            {
                break;
            }

            Finish(transaction, write, isWanted);
            LastApplied = isWanted ? write.Version : LastApplied;
        }

        if (LastApplied != before)
        {
            ArrayBufferWriter<byte> value = new(16);
            PgCodec.Write(new ByteWriter(value), LastApplied);
            transaction.Add(new SetMeta(AppliedKey, value.WrittenMemory));
        }

        _writes.RemoveRange(kept, count);
        return count > 0;
    }

    /// <summary>Applies an object's write if it is known to be committed.</summary>
    /// <returns>Whether there was such a write.</returns>
    public bool Commit(StoreTransaction transaction, ObjectId id, Func<Eversion, bool> isCommitted)
    {
        if (_writes.Find(w => w.Object.Equals(id)) is not { } write || !isCommitted(write.Version))
        {
            return false;
        }

        Finish(transaction, write, isApplied: true);
        return _writes.Remove(write);
    }

    /// <summary>The hidden objects have the hashes of their objects, so the store's split moves them along.</summary>
    [Borrows(Until.InputEnds)]
    public void SplitOut(
        PendingWrites child,
        Func<ObjectId, bool> belongsToChild,
        StoreTransaction childTransaction,
        StoreTransaction parentTransaction
    )
    {
        child._writes.AddRange(_writes.Where(w => belongsToChild(w.Object)));
        _writes.RemoveAll(w => belongsToChild(w.Object));
        childTransaction.Add(new RemoveMetaRange(KeyPrefix, "pending/")); // Left by an interrupted attempt.
        child._writes.ForEach(w => childTransaction.Add(Encode(w)));
        child._writes.ForEach(w => parentTransaction.Add(new RemoveMeta(GetKey(w.Version))));
    }

    private int CountOlderThanLog() => _writes.Count(w => w.Version <= _pg.Log.Tail);

    private static void Finish(StoreTransaction transaction, Write write, bool isApplied) =>
        (
            isApplied
                ? transaction.Append(write.Changes.Value)
                : transaction.Add(new RemoveObject(write.Object.PendingId))
        ).Add(new RemoveMeta(GetKey(write.Version)));

    private static string GetKey(Eversion version) =>
        string.Create(CultureInfo.InvariantCulture, $"{KeyPrefix}{version.Epoch.Value:x8}.{version.Version:x16}");

    private static SetMeta Encode(Write write)
    {
        (ArrayBufferWriter<byte> header, List<ReadOnlyMemory<byte>> data) = (new(), []);
        StoreTransactionCodec.Encode(write.Changes.Value, header, data);
        ArrayBufferWriter<byte> value = new((2 * header.WrittenCount) + (int)write.Changes.Value.DataBytes + 32);
        ByteWriter writer = new(value);
        PgCodec.Write(writer, write.Version);
        PgCodec.Write(writer, write.Object);
        writer.WriteBytes(header.WrittenSpan);
        data.ForEach(part => value.Write(part.Span));
        return new SetMeta(GetKey(write.Version), value.WrittenMemory);
    }

    private sealed record Write(Eversion Version, ObjectId Object, Owned<StoreTransaction> Changes, long StoredAtMs);
}

using System.Buffers;
using System.Globalization;
using Cairn.Common;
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

    /// <summary>The first key that sorts after all keys with <see cref="KeyPrefix"/>.</summary>
    private const string KeyRangeEnd = "pending/";

    private const string AppliedKey = "applied";

    private readonly PgContext _pg;

    /// <summary>The pending writes, in version order.</summary>
    private readonly List<Write> _writes = [];

    /// <summary>Loads the pending writes from the PG's metadata, if the PG is already stored.</summary>
    public PendingWrites(PgContext pg, bool isStored)
    {
        _pg = pg;
        if (!isStored)
        {
            return;
        }

        IObjectCatalog catalog = pg.Environment.Catalog;
        foreach ((_, byte[] value) in catalog.ListMeta(pg.Id, KeyPrefix, KeyRangeEnd))
        {
            _writes.Add(Decode(value));
        }

        byte[]? applied = catalog.GetMeta(pg.Id, AppliedKey);
        if (applied is not null)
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

    /// <summary>
    /// Stores a write as pending, in the transaction that logs it. The object does not change until the write is
    /// committed and applied, so the write can still be discarded.
    /// </summary>
    public void Add(StoreTransaction transaction, LogEntry entry, StoreTransaction changes)
    {
        Invariant.Require(
            _writes.Count == 0 || _writes[^1].Version < entry.Version,
            $"pg {_pg.Id} must store pending write {entry.Version} in version order"
        );

        StoreTransaction deferredChanges = StageChanges(transaction, entry, changes);

        // The changes are copied, because the write outlives the client's request if the interval ends first.
        Write write = new(entry.Version, entry.Object, Owned.Copy(deferredChanges), _pg.NowMs);
        _writes.Add(write);
        transaction.Add(Encode(write));
    }

    /// <summary>
    /// Splits a write's <c>changes</c> into what is stored now, which is added to <c>transaction</c>, and what is
    /// deferred until the write is applied, which is returned.
    /// </summary>
    /// <returns>The changes to make when the write is applied.</returns>
    private StoreTransaction StageChanges(StoreTransaction transaction, LogEntry entry, StoreTransaction changes)
    {
        StoreTransaction deferredChanges = new();
        ObjectId hiddenObject = entry.Object.PendingId;

        // Large data is written to a hidden object now, and only moved into the real object when the write is applied.
        // That way it is not written twice. All other changes are deferred as they are.
        bool usesHiddenObject = changes.DataBytes >= _pg.Options.MinPendingObjectBytes;
        foreach (StoreOp op in changes)
        {
            if (usesHiddenObject && op is WriteData data)
            {
                transaction.Add(data with { Object = hiddenObject });

                // MoveData takes the destination first, so this moves the data from the hidden object to the real one.
                deferredChanges.Add(new MoveData(data.Object, hiddenObject, data.Offset, (ulong)data.Data.Length));
            }
            else
            {
                deferredChanges.Add(op);
            }
        }

        if (usesHiddenObject)
        {
            deferredChanges.Add(new RemoveObject(hiddenObject));
        }

        return deferredChanges;
    }

    /// <summary>
    /// Applies the writes up to a committed version, and discards those that are no longer in the log or whose object
    /// is missing. If backfill is about to list the objects (<paramref name="isScanning"/>), this includes the writes
    /// that are older than the log, because none of them may be applied afterward.
    /// </summary>
    /// <returns>Whether any write was applied or discarded.</returns>
    public bool Commit(StoreTransaction transaction, Eversion committed, bool isScanning = false)
    {
        // Until backfill starts to scan, recovery may need the object as it was before or after a write that is older
        // than the log. Such writes come first in the list, and are left alone.
        bool keepsOlderThanLog = _pg.LastBackfill.IsAtStart && !isScanning;
        int keptCount = keepsOlderThanLog ? CountOlderThanLog() : 0;

        Eversion appliedBefore = LastApplied;
        int finishedCount = ApplyOrDiscard(transaction, committed, firstIndex: keptCount);
        if (LastApplied != appliedBefore)
        {
            transaction.Add(EncodeLastApplied());
        }

        _writes.RemoveRange(keptCount, finishedCount);
        return finishedCount > 0;
    }

    /// <summary>
    /// Applies or discards the pending writes from an index on, and stops at the first one that must stay pending
    /// because it is newer than the committed version. A write is discarded if it is no longer in the log, or if its
    /// object is missing and will be recovered anyway.
    /// </summary>
    /// <returns>The number of writes that were applied or discarded. The caller removes them from the list.</returns>
    private int ApplyOrDiscard(StoreTransaction transaction, Eversion committed, int firstIndex)
    {
        int finishedCount = 0;
        for (int i = firstIndex; i < _writes.Count; i++)
        {
            Write write = _writes[i];
            bool isWanted = _pg.Log.Contains(write.Version) && !_pg.Missing.Contains(write.Object);
            if (isWanted && write.Version > committed)
            {
                break;
            }

            if (isWanted)
            {
                Apply(transaction, write);
                LastApplied = write.Version;
            }
            else
            {
                Discard(transaction, write);
            }

            finishedCount++;
        }

        return finishedCount;
    }

    /// <summary>Applies an object's write if it is known to be committed.</summary>
    /// <returns>Whether there was such a write.</returns>
    public bool Commit(StoreTransaction transaction, ObjectId id, Func<Eversion, bool> isCommitted)
    {
        Write? write = _writes.Find(w => w.Object.Equals(id));
        if (write is null || !isCommitted(write.Version))
        {
            return false;
        }

        Apply(transaction, write);
        _writes.Remove(write);
        return true;
    }

    /// <summary>
    /// When the PG splits, moves the pending writes of a child PG's objects to that child, in memory and in the
    /// metadata. The store's own split moves any data that they have staged.
    /// </summary>
    public void SplitOut(
        PendingWrites child,
        Func<ObjectId, bool> belongsToChild,
        StoreTransaction childTransaction,
        StoreTransaction parentTransaction
    )
    {
        child._writes.AddRange(_writes.Where(w => belongsToChild(w.Object)));
        _writes.RemoveAll(w => belongsToChild(w.Object));

        // An interrupted attempt at this split may have left pending writes in the child's metadata.
        childTransaction.Add(new RemoveMetaRange(KeyPrefix, KeyRangeEnd));
        foreach (Write write in child._writes)
        {
            childTransaction.Add(Encode(write));
        }

        child.LastApplied = LastApplied;
        childTransaction.Add(EncodeLastApplied());

        foreach (Write write in child._writes)
        {
            parentTransaction.Add(new RemoveMeta(GetKey(write.Version)));
        }
    }

    /// <summary>Checks the order of the writes, and that each object has at most one. Only tests call this.</summary>
    public void CheckInvariants()
    {
        HashSet<ObjectId> objects = [];
        Eversion previous = Eversion.Zero;
        foreach (Write write in _writes)
        {
            Invariant.Require(
                write.Version > previous,
                $"pg {_pg.Id} must keep pending write {write.Version} in version order"
            );
            previous = write.Version;

            bool isOnlyWrite = objects.Add(write.Object);
            Invariant.Require(isOnlyWrite, $"pg {_pg.Id} must have at most one pending write for {write.Object}");
        }
    }

    private int CountOlderThanLog() => _writes.Count(w => w.Version <= _pg.Log.Tail);

    private static void Apply(StoreTransaction transaction, Write write)
    {
        transaction.Append(write.Changes.Value);
        transaction.Add(new RemoveMeta(GetKey(write.Version)));
    }

    private static void Discard(StoreTransaction transaction, Write write)
    {
        transaction.Add(new RemoveObject(write.Object.PendingId));
        transaction.Add(new RemoveMeta(GetKey(write.Version)));
    }

    private static string GetKey(Eversion version) =>
        string.Create(CultureInfo.InvariantCulture, $"{KeyPrefix}{version.Epoch.Value:x8}.{version.Version:x16}");

    private SetMeta EncodeLastApplied()
    {
        ArrayBufferWriter<byte> value = new(initialCapacity: 16);
        PgCodec.Write(new ByteWriter(value), LastApplied);
        return new SetMeta(AppliedKey, value.WrittenMemory);
    }

    /// <summary>Encodes a write as its version, its object, the header of its transaction, and then the data.</summary>
    private static SetMeta Encode(Write write)
    {
        StoreTransaction changes = write.Changes.Value;
        ArrayBufferWriter<byte> header = new();
        List<ReadOnlyMemory<byte>> data = [];
        StoreTransactionCodec.Encode(changes, header, data);

        int estimatedBytes = (2 * header.WrittenCount) + (int)changes.DataBytes + 32;
        ArrayBufferWriter<byte> value = new(estimatedBytes);
        ByteWriter writer = new(value);
        PgCodec.Write(writer, write.Version);
        PgCodec.Write(writer, write.Object);
        writer.WriteBytes(header.WrittenSpan);
        foreach (ReadOnlyMemory<byte> part in data)
        {
            value.Write(part.Span);
        }

        return new SetMeta(GetKey(write.Version), value.WrittenMemory);
    }

    private static Write Decode(byte[] value)
    {
        ByteReader reader = new(value);
        Eversion version = PgCodec.ReadEversion(ref reader);
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        ReadOnlySpan<byte> header = reader.ReadBytes();
        ReadOnlyMemory<byte> data = value.AsMemory(^reader.Remaining);

        StoreTransaction changes = StoreTransactionCodec.Decode(header, data);
        return new Write(version, id, Owned.Copy(changes), StoredAtMs: 0);
    }

    private sealed record Write(Eversion Version, ObjectId Object, Owned<StoreTransaction> Changes, long StoredAtMs);
}

using System.Buffers;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tools;

/// <summary>
/// Serializes a PG to a stream for transfer to another OSD. The stream has a 32-byte header that identifies the PG and
/// its cluster, followed by <see cref="ArchiveFrameStream"/> frames with the store transactions that recreate the PG
/// when applied in order.
/// </summary>
internal static class PgArchive
{
    private const int MaxDataBytes = 4 << 20;
    private const int MaxPendingDataBytes = 1 << 20;
    private const int MaxKeys = 256;
    private const int ObjectsPerPage = 64;
    private const int HeaderBytes = 32;

    /// <summary>The position of the start of the fsid in the header.</summary>
    private const int FsidOffset = 24;
    private const int FsidPrefixBytes = HeaderBytes - FsidOffset;

    private static ReadOnlySpan<byte> Magic => "CAIRNPG2"u8;

    /// <summary>
    /// Writes a PG to a stream: its metadata and log, its objects with their clones, and its pending data.
    /// </summary>
    /// <returns>The number of objects exported.</returns>
    public static async Task<long> ExportAsync(
        ObjectStore store,
        PgId pg,
        Stream stream,
        CancellationToken cancellationToken
    )
    {
        if (!store.CollectionExists(pg))
        {
            // The store may have the same PG under another shard number, which the error then mentions.
            string shards = string.Join(", ", store.ListCollections().Where(c => c.WithoutShard == pg.WithoutShard));
            string hint = shards.Length > 0 ? $", but {shards} does" : "";
            throw new ArgumentException($"pg {pg} does not exist in this store{hint}");
        }

        ReadOnlyMemory<byte> header = EncodeHeader(store, pg);
        await stream.WriteAsync(header, cancellationToken);

        var output = new ArchiveFrameStream(stream, header.Span);
        await ExportMetadataAsync(store, pg, output, cancellationToken);
        long objects = await ExportObjectsAsync(store, pg, output, cancellationToken);
        await ExportPendingDataAsync(store, pg, output, cancellationToken);
        await output.WriteEndAsync(cancellationToken);
        return objects;
    }

    /// <summary>
    /// Recreates a PG from an export of the same cluster, and returns its ID. The optional callback sees each entry of
    /// the PG's metadata, and throws to refuse the PG.
    /// </summary>
    /// <exception cref="MalformedDataException">
    /// The stream is not an archive, or is corrupt or truncated. The partially imported PG is removed.
    /// </exception>
    public static async Task<PgId> ImportAsync(
        ObjectStore store,
        Stream input,
        CancellationToken cancellationToken,
        Action<IObjectCatalog, PgId, StoreTransaction>? checkMeta = null,
        Func<IObjectCatalog, PgId, StoreTransaction?>? getPlaceholder = null
    )
    {
        byte[] header = new byte[HeaderBytes];
        await ArchiveFrameStream.ReadExactlyAsync(input, header, cancellationToken);
        PgId pg = ReadPgId(header);
        if (!header.AsSpan(FsidOffset).SequenceEqual(GetFsidPrefix(store)))
        {
            throw new MalformedDataException($"the PG export is corrupt, or is not from cluster {store.Identity.Fsid}");
        }

        var frames = new ArchiveFrameStream(input, header);
        StoreTransaction placeholder = GetPlaceholder(store, pg, getPlaceholder);
        try
        {
            await ReplaceAsync(store, pg, placeholder, cancellationToken);
            await SubmitOpAsync(store, pg, new CreateCollection(), cancellationToken);
            await ImportFramesAsync(store, pg, frames, checkMeta, cancellationToken);
            return pg;
        }
        catch
        {
            await ReplaceAsync(store, pg, placeholder, CancellationToken.None);
            throw;
        }
    }

    /// <summary>
    /// Replaces everything that the store has of a PG with some metadata, in one transaction. Without metadata, the PG
    /// is removed.
    /// </summary>
    internal static async Task ReplaceAsync(
        ObjectStore store,
        PgId pg,
        StoreTransaction metadata,
        CancellationToken cancellationToken
    )
    {
        if (!store.CollectionExists(pg))
        {
            return;
        }

        var transaction = new StoreTransaction().Add(new RemoveCollection());
        if (!metadata.IsEmpty)
        {
            transaction.Add(new CreateCollection());
            transaction.Append(metadata);
        }

        await store.SubmitAsync(pg, transaction, cancellationToken);
    }

    /// <summary>Returns the metadata that a PG keeps until its import is complete, and throws if the PG has data.</summary>
    private static StoreTransaction GetPlaceholder(
        ObjectStore store,
        PgId pg,
        Func<IObjectCatalog, PgId, StoreTransaction?>? getPlaceholder
    )
    {
        // A collection without metadata is what an interrupted import leaves.
        bool hasMetadata = store.CollectionExists(pg) && store.ListMeta(pg, from: "", to: "\uffff").Count > 0;
        if (!hasMetadata)
        {
            return new StoreTransaction();
        }

        return getPlaceholder?.Invoke(store, pg)
            ?? throw new ArgumentException($"pg {pg} already exists in this store; remove it first");
    }

    /// <summary>
    /// Validates and applies the frames of an archive. The objects are written frame by frame, while the metadata and
    /// the log are held back for one final transaction.
    /// </summary>
    private static async Task ImportFramesAsync(
        ObjectStore store,
        PgId pg,
        ArchiveFrameStream frames,
        Action<IObjectCatalog, PgId, StoreTransaction>? checkMeta,
        CancellationToken cancellationToken
    )
    {
        // Write the PG's metadata and log last. Otherwise an incomplete copy would look like a PG whose missing objects
        // had been deleted.
        var metadata = new StoreTransaction().Add(new RemoveMetaRange("", "\uffff"));
        bool hasObjects = false;
        while (true)
        {
            StoreTransaction? frame = await frames.ReadAsync(cancellationToken);
            if (frame is null)
            {
                break;
            }

            var content = new StoreTransaction();
            foreach (StoreOp op in frame.Ops)
            {
                ValidateOp(pg, op);

                // An export begins with the metadata, so a PG is refused before its objects are copied.
                if (op is PerObjectStoreOp && !hasObjects)
                {
                    hasObjects = true;
                    checkMeta?.Invoke(store, pg, metadata);
                }

                StoreTransaction target = op is SetMeta or SetLog ? metadata : content;
                target.Add(op);
            }

            if (!content.IsEmpty)
            {
                await store.SubmitAsync(pg, content, cancellationToken);
            }
        }

        checkMeta?.Invoke(store, pg, metadata);
        await store.SubmitAsync(pg, metadata, cancellationToken);
    }

    private static async Task SubmitOpAsync(ObjectStore store, PgId pg, StoreOp op, CancellationToken cancellationToken)
    {
        var transaction = new StoreTransaction().Add(op);
        await store.SubmitAsync(pg, transaction, cancellationToken);
    }

    /// <summary>
    /// Validates an operation from an untrusted archive. It must not affect anything outside its PG or violate the
    /// store's invariants.
    /// </summary>
    private static void ValidateOp(PgId pg, StoreOp op)
    {
        if (!IsAllowed(pg, op))
        {
            throw new MalformedDataException(
                $"PG export is corrupt: it contains a {op.GetType().Name} operation that is not valid for pg {pg}"
            );
        }
    }

    /// <summary>Whether an operation is one that an export of this PG can contain.</summary>
    private static bool IsAllowed(PgId pg, StoreOp op)
    {
        if (op is not PerObjectStoreOp objectOp)
        {
            return op is CreateCollection or SetMeta or SetLog;
        }

        ObjectId id = objectOp.Object;
        if (id.Pool != pg.Pool)
        {
            return false;
        }

        // A pending object is a hidden one that holds the data of a shard's pending write. An export may write to it.
        if (op is WriteData && id.IsPending)
        {
            return true;
        }

        // Every other operation must be on a head, which is the current version of an object.
        if (id.Snapshot != ObjectId.Head)
        {
            return false;
        }

        // A head may only be cloned to a snapshot of itself. Snapshot IDs start at 1, and Head is the largest value.
        if (op is CloneObject clone)
        {
            ObjectId target = clone.Target;
            bool isSnapshot = target.Snapshot is > 0 and < ObjectId.Head && !target.IsPending;
            return isSnapshot && target.HeadId.Equals(id);
        }

        bool changesData = op is WriteData or ZeroData or TruncateData;
        bool changesKeys = op is SetXattr or ClearXattrs or SetOmap or ClearOmap;
        bool changesState = op is TouchObject or SetVersion or SetSnapshotInfo;
        return changesData || changesKeys || changesState;
    }

    private static ReadOnlySpan<byte> GetFsidPrefix(ObjectStore store) =>
        store.Identity.Fsid.ToByteArray().AsSpan(..FsidPrefixBytes);

    private static ReadOnlyMemory<byte> EncodeHeader(ObjectStore store, PgId pg)
    {
        var header = new ArrayBufferWriter<byte>();
        header.Write(Magic);

        var writer = new ByteWriter(header);
        writer.WriteVarInt(pg.Pool);
        writer.WriteVarUInt(pg.ShardedSeed);

        byte[] padding = new byte[FsidOffset - header.WrittenCount];
        header.Write(padding);
        header.Write(GetFsidPrefix(store));
        return header.WrittenMemory;
    }

    private static PgId ReadPgId(ReadOnlySpan<byte> header)
    {
        if (!header.StartsWith(Magic[..^1]))
        {
            throw new MalformedDataException("the input is not a PG export");
        }

        // The last character of the magic is the format version.
        if (!header.StartsWith(Magic))
        {
            throw new MalformedDataException(
                "the PG export has an unsupported format version; import it with the build that wrote it"
            );
        }

        var reader = new ByteReader(header[Magic.Length..]);
        long pool = reader.ReadVarInt();
        uint shardedSeed = reader.ReadVarUInt32();
        return PgId.FromShardedSeed(pool, shardedSeed);
    }

    /// <summary>
    /// Exports the creation of the collection, followed by its metadata and its log, in frames of at most
    /// <see cref="MaxKeys"/> operations.
    /// </summary>
    private static async Task ExportMetadataAsync(
        ObjectStore store,
        PgId pg,
        ArchiveFrameStream output,
        CancellationToken cancellationToken
    )
    {
        var transaction = new StoreTransaction().Add(new CreateCollection());
        foreach ((string key, byte[] value) in store.ListMeta(pg, from: "", to: "\uffff"))
        {
            transaction.Add(new SetMeta(key, value));
            if (transaction.Ops.Count >= MaxKeys)
            {
                await output.WriteAsync(transaction, cancellationToken);
                transaction = new StoreTransaction();
            }
        }

        foreach ((Eversion version, byte[] value) in store.ListLog(pg))
        {
            transaction.Add(new SetLog(version, value));
            if (transaction.Ops.Count >= MaxKeys)
            {
                await output.WriteAsync(transaction, cancellationToken);
                transaction = new StoreTransaction();
            }
        }

        await output.WriteAsync(transaction, cancellationToken);
    }

    /// <summary>Exports all objects of a PG with their clones.</summary>
    /// <returns>The number of objects, not counting their clones.</returns>
    private static async Task<long> ExportObjectsAsync(
        ObjectStore store,
        PgId pg,
        ArchiveFrameStream output,
        CancellationToken cancellationToken
    )
    {
        long objects = 0;
        ObjectId? after = null;
        while (true)
        {
            IReadOnlyList<(ObjectId Id, ObjectStat Stat)> page = store.ListObjects(pg, after, ObjectsPerPage);
            if (page.Count == 0)
            {
                return objects;
            }

            foreach ((ObjectId id, _) in page)
            {
                await ExportObjectAsync(store, pg, id, output, cancellationToken);
                objects++;
            }

            after = page[^1].Id;
        }
    }

    /// <summary>
    /// Exports the oldest clone and then each later clone and the head as a delta, so that the imported clones share
    /// data like the originals.
    /// </summary>
    private static async Task ExportObjectAsync(
        ObjectStore store,
        PgId pg,
        ObjectId id,
        ArchiveFrameStream output,
        CancellationToken cancellationToken
    )
    {
        (ObjectId Id, ObjectStat Stat)? older = null;
        foreach ((ObjectId Id, ObjectStat Stat) state in ObjectCloneQuery.ListHeadAndClones(store, pg, id).Reverse())
        {
            IReadOnlyList<StoredRange> changed = older is null
                ? [new StoredRange(0, state.Stat.Size)]
                : ObjectCloneQuery.ListChangesSinceClone(store, pg, older.Value, state.Stat);
            await ExportHeadOrCloneAsync(store, pg, id, state, changed, output, cancellationToken);
            older = state;
        }
    }

    /// <summary>
    /// Exports one version (<paramref name="state"/>) of an object, as operations on the live object
    /// <paramref name="id"/>, the head. If the version is a snapshot clone, the head is then cloned. Only the data in
    /// <paramref name="ranges"/> is rewritten.
    /// </summary>
    private static async Task ExportHeadOrCloneAsync(
        ObjectStore store,
        PgId pg,
        ObjectId id,
        (ObjectId Id, ObjectStat Stat) state,
        IReadOnlyList<StoredRange> ranges,
        ArchiveFrameStream output,
        CancellationToken cancellationToken
    )
    {
        // An import can create a clone only from the head. So the data is read from state.Id but written to id, after
        // operations that replace the head's xattrs, clear its omap, and zero the ranges.
        var frame = new FrameBuilder(output, CreateResetTransaction(id, store.GetXattrs(pg, state.Id), ranges));
        foreach (StoredRange range in ranges)
        {
            foreach (StoredRange allocated in store.ListAllocatedRanges(pg, state.Id, range.Offset, range.Length))
            {
                await ExportDataAsync(store, pg, source: state.Id, target: id, allocated, frame, cancellationToken);
            }
        }

        await ExportOmapAsync(store, pg, source: state.Id, target: id, frame, cancellationToken);

        AddStatOps(frame.Transaction, id, state.Stat);
        bool isClone = state.Id.Snapshot != ObjectId.Head;
        if (isClone)
        {
            frame.Transaction.Add(new CloneObject(id, state.Id));
        }

        await frame.FlushAsync(cancellationToken);
    }

    /// <summary>Exports a range of the source's data as writes to the target.</summary>
    private static async Task ExportDataAsync(
        ObjectStore store,
        PgId pg,
        ObjectId source,
        ObjectId target,
        StoredRange range,
        FrameBuilder frame,
        CancellationToken cancellationToken
    )
    {
        ulong offset = range.Offset;
        while (offset < range.End)
        {
            int length = (int)Math.Min(MaxDataBytes, range.End - offset);
            using StoreBuffer? data = await store.ReadAsync(pg, source, offset, length, cancellationToken);
            frame.Transaction.Add(new WriteData(target, offset, data!.Memory));
            offset += (ulong)data.Memory.Length;

            // Each piece of data ends a frame, because its buffer is valid only until it is disposed.
            await frame.FlushAsync(cancellationToken);
        }
    }

    /// <summary>Exports the source's whole omap to the target, with one frame for each page of keys.</summary>
    private static async Task ExportOmapAsync(
        ObjectStore store,
        PgId pg,
        ObjectId source,
        ObjectId target,
        FrameBuilder frame,
        CancellationToken cancellationToken
    )
    {
        foreach (IReadOnlyList<KeyValuePair<string, byte[]>> page in EnumerateOmapPages(store, pg, source))
        {
            foreach ((string key, byte[] value) in page)
            {
                frame.Transaction.Add(new SetOmap(target, key, value));
            }

            await frame.FlushAsync(cancellationToken);
        }
    }

    /// <summary>
    /// Returns a transaction that creates an object if necessary, replaces its xattrs, clears its omap, and zeroes the
    /// ranges that are about to be rewritten.
    /// </summary>
    private static StoreTransaction CreateResetTransaction(
        ObjectId id,
        IReadOnlyList<KeyValuePair<string, byte[]>> xattrs,
        IReadOnlyList<StoredRange> ranges
    )
    {
        var transaction = new StoreTransaction()
            .Add(new TouchObject(id))
            .Add(new ClearXattrs(id))
            .Add(new ClearOmap(id));
        foreach ((string name, byte[] value) in xattrs)
        {
            transaction.Add(new SetXattr(id, name, value));
        }

        // Only the allocated parts of a range are rewritten, so older data would otherwise remain in its holes.
        foreach (StoredRange range in ranges)
        {
            transaction.Add(new ZeroData(id, range.Offset, range.Length));
        }

        return transaction;
    }

    private static IEnumerable<IReadOnlyList<KeyValuePair<string, byte[]>>> EnumerateOmapPages(
        ObjectStore store,
        PgId pg,
        ObjectId id
    )
    {
        string? after = null;
        while (true)
        {
            IReadOnlyList<KeyValuePair<string, byte[]>> page = store.GetOmapRange(pg, id, after, MaxKeys);
            if (page.Count == 0)
            {
                yield break;
            }

            yield return page;
            after = page[^1].Key;
        }
    }

    /// <summary>Adds the operations that set an object's size, version and snapshot information.</summary>
    private static void AddStatOps(StoreTransaction transaction, ObjectId id, ObjectStat stat)
    {
        transaction.Add(new TruncateData(id, stat.Size));
        transaction.Add(new SetVersion(id, stat.Version, stat.ModifiedUnixMs));

        bool hasSnapshotInfo = stat.Since != 0 || stat.IsWhiteout || stat.OlderClone != 0;
        if (hasSnapshotInfo)
        {
            transaction.Add(new SetSnapshotInfo(id, stat.Since, stat.IsWhiteout));
        }
    }

    /// <summary>
    /// Exports the pending objects, which are hidden objects that hold the data of a shard's pending writes. The
    /// metadata of the shard refers to this data, which may belong to acknowledged writes.
    /// </summary>
    private static async Task ExportPendingDataAsync(
        ObjectStore store,
        PgId pg,
        ArchiveFrameStream output,
        CancellationToken cancellationToken
    )
    {
        ObjectId? after = null;
        while (true)
        {
            IReadOnlyList<ObjectId> page = store.ListByNamespace(pg, after, ObjectsPerPage, isSkipped: static id =>
                !id.IsPending
            );
            if (page.Count == 0)
            {
                return;
            }

            // isSkipped only speeds the listing up. A page can still contain a few objects that are not pending.
            foreach (ObjectId id in page.Where(static id => id.IsPending))
            {
                await ExportPendingObjectAsync(store, pg, id, output, cancellationToken);
            }

            after = page[^1];
        }
    }

    private static async Task ExportPendingObjectAsync(
        ObjectStore store,
        PgId pg,
        ObjectId id,
        ArchiveFrameStream output,
        CancellationToken cancellationToken
    )
    {
        foreach (StoredRange range in StoredRange.Merge(store.ListAllocatedRanges(pg, id, 0, ulong.MaxValue)))
        {
            for (ulong offset = range.Offset; offset < range.End; offset += MaxPendingDataBytes)
            {
                int length = (int)Math.Min(MaxPendingDataBytes, range.End - offset);
                using StoreBuffer? data = await store.ReadAsync(pg, id, offset, length, cancellationToken);
                var transaction = new StoreTransaction().Add(new WriteData(id, offset, data!.Memory));
                await output.WriteAsync(transaction, cancellationToken);
            }
        }
    }

    /// <summary>Collects operations in a transaction until they are written as one frame.</summary>
    private sealed class FrameBuilder(ArchiveFrameStream output, StoreTransaction initial)
    {
        public StoreTransaction Transaction { get; private set; } = initial;

        /// <summary>Writes the collected operations, and starts an empty transaction.</summary>
        public async Task FlushAsync(CancellationToken cancellationToken)
        {
            await output.WriteAsync(Transaction, cancellationToken);
            Transaction = new StoreTransaction();
        }
    }
}

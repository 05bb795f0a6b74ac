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
    private const int MaxKeys = 256;

    /// <summary>The position of the start of the fsid in the header.</summary>
    private const int FsidOffset = 24;

    private static ReadOnlySpan<byte> Magic => "CAIRNPG2"u8;

    public static async Task<long> ExportAsync(
        ObjectStore store,
        PgId pg,
        Stream stream,
        CancellationToken cancellationToken
    )
    {
        if (!store.CollectionExists(pg))
        {
            string shards = string.Join(", ", store.ListCollections().Where(c => c.WithoutShard == pg.WithoutShard));
            throw new ArgumentException(
                $"pg {pg} does not exist in this store{(shards.Length > 0 ? $", but {shards} does" : "")}"
            );
        }

        var header = new ArrayBufferWriter<byte>();
        header.Write(Magic);
        var writer = new ByteWriter(header);
        writer.WriteVarInt(pg.Pool);
        writer.WriteVarUInt(pg.ShardedSeed);
        header.Write(new byte[FsidOffset - header.WrittenCount]);
        header.Write(GetFsidPrefix(store));
        await stream.WriteAsync(header.WrittenMemory, cancellationToken);
        var output = new ArchiveFrameStream(stream, header.WrittenSpan);

        var start = new StoreTransaction().Add(new CreateCollection());
        foreach ((string key, byte[] value) in store.ListMeta(pg, "", "\uffff"))
        {
            start.Add(new SetMeta(key, value));
            if (start.Ops.Count >= MaxKeys)
            {
                await output.WriteAsync(start, cancellationToken);
                start = new StoreTransaction();
            }
        }

        foreach ((Eversion version, byte[] value) in store.ListLog(pg))
        {
            start.Add(new SetLog(version, value));
            if (start.Ops.Count >= MaxKeys)
            {
                await output.WriteAsync(start, cancellationToken);
                start = new StoreTransaction();
            }
        }

        await output.WriteAsync(start, cancellationToken);
        long objects = 0;
        ObjectId? after = null;
        while (store.ListObjects(pg, after, 64) is { Count: > 0 } page)
        {
            foreach ((ObjectId id, _) in page)
            {
                await ExportObjectAsync(store, pg, id, output, cancellationToken);
                objects++;
            }

            after = page[^1].Id;
        }

        await ExportPendingDataAsync(store, pg, output, cancellationToken);
        await output.WriteEndAsync(cancellationToken);
        return objects;
    }

    /// <exception cref="MalformedDataException">
    /// The stream is not an archive, or is corrupt or truncated. The partially imported PG is removed.
    /// </exception>
    public static async Task<PgId> ImportAsync(
        ObjectStore store,
        Stream input,
        CancellationToken cancellationToken,
        Action<IObjectCatalog, PgId, SetMeta>? checkMeta = null
    )
    {
        byte[] header = new byte[32];
        await ArchiveFrameStream.ReadExactlyAsync(input, header, cancellationToken);
        PgId pg = ReadPgId(header);
        if (!header.AsSpan(FsidOffset).SequenceEqual(GetFsidPrefix(store)))
        {
            throw new MalformedDataException($"the PG export is corrupt, or is not from cluster {store.Identity.Fsid}");
        }

        var frames = new ArchiveFrameStream(input, header);
        if (store.CollectionExists(pg))
        {
            if (store.ListMeta(pg, "", "\uffff").Count > 0)
            {
                throw new ArgumentException($"pg {pg} already exists in this store; remove it first");
            }

            // An interrupted import left this collection.
            await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveCollection()), cancellationToken);
        }

        try
        {
            // Write the PG's metadata and log last. Otherwise an incomplete copy would look like a PG whose missing
            // objects had been deleted.
            var last = new StoreTransaction();
            await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), cancellationToken);
            while (await frames.ReadAsync(cancellationToken) is { } transaction)
            {
                var next = new StoreTransaction();
                foreach (StoreOp op in transaction.Ops)
                {
                    ValidateOp(pg, op);
                    if (op is SetMeta meta)
                    {
                        checkMeta?.Invoke(store, pg, meta);
                    }

                    (op is SetMeta or SetLog ? last : next).Add(op);
                }

                if (!next.IsEmpty)
                {
                    await store.SubmitAsync(pg, next, cancellationToken);
                }
            }

            await store.SubmitAsync(pg, last, cancellationToken);
            return pg;
        }
        catch
        {
            if (store.CollectionExists(pg))
            {
                await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveCollection()), CancellationToken.None);
            }

            throw;
        }
    }

    /// <summary>
    /// Validates an operation from an untrusted archive. It must not affect anything outside its PG or violate the
    /// store's invariants.
    /// </summary>
    private static void ValidateOp(PgId pg, StoreOp op)
    {
        bool isValid = op switch
        {
            CreateCollection or SetMeta or SetLog => true,
            WriteData { Object.IsPending: true } write => write.Object.Pool == pg.Pool,
            PerObjectStoreOp { Object: var id } when id.Pool != pg.Pool || id.Snapshot != ObjectId.Head => false,
            CloneObject clone => clone.Target.Snapshot is > 0 and < ObjectId.Head
                && !clone.Target.IsPending
                && clone.Target.HeadId.Equals(clone.Object),
            TouchObject or ClearXattrs or ClearOmap or SetXattr or SetOmap or ZeroData or WriteData or TruncateData =>
                true,
            _ => op is SetVersion or SetSnapshotInfo,
        };
        if (!isValid)
        {
            throw new MalformedDataException(
                $"PG export is corrupt: it contains a {op.GetType().Name} operation that is not valid for pg {pg}"
            );
        }
    }

    private static ReadOnlySpan<byte> GetFsidPrefix(ObjectStore store) => store.Identity.Fsid.ToByteArray().AsSpan(..8);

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
        return PgId.FromShardedSeed(reader.ReadVarInt(), reader.ReadVarUInt32());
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
        (ObjectId Id, ObjectStat Stat)? before = null;
        foreach ((ObjectId Id, ObjectStat Stat) state in ObjectCloneQuery.ListHeadAndClones(store, pg, id).Reverse())
        {
            IReadOnlyList<StoredRange> data = before is { } older
                ? ObjectCloneQuery.ListChangesSinceClone(store, pg, older, state.Stat)
                : [new StoredRange(0, state.Stat.Size)];
            await ExportHeadOrCloneAsync(store, pg, id, state, data, output, cancellationToken);
            before = state;
        }
    }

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
        var transaction = new StoreTransaction()
            .Add(new TouchObject(id))
            .Add(new ClearXattrs(id))
            .Add(new ClearOmap(id));
        foreach ((string name, byte[] value) in store.GetXattrs(pg, state.Id))
        {
            transaction.Add(new SetXattr(id, name, value));
        }

        foreach (StoredRange range in ranges)
        {
            transaction.Add(new ZeroData(id, range.Offset, range.Length)); // This preserves the holes.
        }

        foreach (
            StoredRange range in ranges.SelectMany(r => store.ListAllocatedRanges(pg, state.Id, r.Offset, r.Length))
        )
        {
            for (ulong at = range.Offset; at < range.End; )
            {
                int length = (int)Math.Min(MaxDataBytes, range.End - at);
                using StoreBuffer? data = await store.ReadAsync(pg, state.Id, at, length, cancellationToken);
                transaction.Add(new WriteData(id, at, data!.Memory));
                at += (ulong)data.Memory.Length;
                await output.WriteAsync(transaction, cancellationToken);
                transaction = new StoreTransaction();
            }
        }

        string? after = null;
        while (store.GetOmapRange(pg, state.Id, after, MaxKeys) is { Count: > 0 } page)
        {
            foreach ((string key, byte[] value) in page)
            {
                transaction.Add(new SetOmap(id, key, value));
            }

            after = page[^1].Key;
            await output.WriteAsync(transaction, cancellationToken);
            transaction = new StoreTransaction();
        }

        transaction
            .Add(new TruncateData(id, state.Stat.Size))
            .Add(new SetVersion(id, state.Stat.Version, state.Stat.ModifiedUnixMs));
        if (state.Stat.Since != 0 || state.Stat.IsWhiteout || state.Stat.OlderClone != 0)
        {
            transaction.Add(new SetSnapshotInfo(id, state.Stat.Since, state.Stat.IsWhiteout));
        }

        if (state.Id.Snapshot != ObjectId.Head)
        {
            transaction.Add(new CloneObject(id, state.Id));
        }

        await output.WriteAsync(transaction, cancellationToken);
    }

    /// <summary>The metadata of a shard refers to this data, which may belong to acknowledged writes.</summary>
    private static async Task ExportPendingDataAsync(
        ObjectStore store,
        PgId pg,
        ArchiveFrameStream output,
        CancellationToken token
    )
    {
        for (
            ObjectId? after = null;
            store.ListByNamespace(pg, after, 64, static id => !id.IsPending) is [.., var last] page;
            after = last
        )
        {
            foreach (ObjectId id in page.Where(static id => id.IsPending))
            {
                foreach (StoredRange range in StoredRange.Merge(store.ListAllocatedRanges(pg, id, 0, ulong.MaxValue)))
                {
                    for (ulong at = range.Offset; at < range.End; at += 1 << 20)
                    {
                        using var data = await store.ReadAsync(
                            pg,
                            id,
                            at,
                            (int)Math.Min(1 << 20, range.End - at),
                            token
                        );
                        await output.WriteAsync(new StoreTransaction().Add(new WriteData(id, at, data!.Memory)), token);
                    }
                }
            }
        }
    }
}

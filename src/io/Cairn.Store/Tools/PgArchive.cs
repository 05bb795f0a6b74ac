using System.Buffers;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tools;

/// <summary>
/// One PG as a stream, to carry it to another OSD. It has 32 bytes that name the PG, and then <see cref="ArchiveFrames"/> with the store
/// transactions that make the PG when they are applied in order.
/// </summary>
internal static class PgArchive
{
    private const int DataBytesMax = 4 << 20;
    private const int KeysMax = 256;
    private static ReadOnlySpan<byte> Magic => "CAIRNPG2"u8;

    /// <summary>Such an archive ends with zeroes alone, as one does that was not written to its end.</summary>
    private static ReadOnlySpan<byte> FirstMagic => "CAIRNPG1"u8;

    public static async Task<long> ExportAsync(ObjectStore store, PgId pg, Stream stream, CancellationToken cancellationToken)
    {
        if (!store.CollectionExists(pg))
        {
            throw new ArgumentException($"the store has no pg {pg}");
        }

        var first = new ArrayBufferWriter<byte>();
        first.Write(Magic);
        var writer = new ByteWriter(first);
        writer.VarInt(pg.Pool);
        writer.VarUInt(pg.Seed);
        first.GetSpan(32)[..(32 - first.WrittenCount)].Clear();
        first.Advance(32 - first.WrittenCount);
        await stream.WriteAsync(first.WrittenMemory, cancellationToken);
        var output = new ArchiveFrames(stream, first.WrittenSpan);

        var start = new StoreTransaction().Add(new CreateCollection());
        foreach ((string key, byte[] value) in store.ListMeta(pg, "", "\uffff"))
        {
            start.Add(new SetMeta(key, value));
            if (start.Ops.Count >= KeysMax)
            {
                await output.WriteAsync(start, cancellationToken);
                start = new StoreTransaction();
            }
        }

        foreach ((Eversion version, byte[] value) in store.ListLog(pg))
        {
            start.Add(new SetLog(version, value));
            if (start.Ops.Count >= KeysMax)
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

        await output.WriteEndAsync(cancellationToken);
        return objects;
    }

    /// <exception cref="MalformedDataException">
    /// The stream is not an archive, or is damaged or cut short. The partly imported PG is removed.
    /// </exception>
    public static async Task<PgId> ImportAsync(ObjectStore store, Stream input, CancellationToken cancellationToken)
    {
        byte[] first = new byte[32];
        await ArchiveFrames.ReadExactlyAsync(input, first, cancellationToken);
        PgId pg = ReadPg(first);
        var frames = new ArchiveFrames(input, first) { EndsWithZeroes = first.AsSpan().StartsWith(FirstMagic) };
        if (store.CollectionExists(pg))
        {
            if (store.ListMeta(pg, "", "\uffff").Count > 0)
            {
                throw new ArgumentException($"the store has pg {pg} already; remove it first");
            }

            // An interrupted import left this collection.
            await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveCollection()), cancellationToken);
        }

        try
        {
            // The PG's metadata and log go last. Otherwise an incomplete copy would look like one whose other objects were removed.
            var last = new StoreTransaction();
            await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), cancellationToken);
            while (await frames.ReadAsync(cancellationToken) is { } transaction)
            {
                var next = new StoreTransaction();
                foreach (StoreOp op in transaction.Ops)
                {
                    RequireOf(pg, op);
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

    /// <summary>An archive may come from anywhere. It must not reach beyond its PG, nor ask what the store takes for a bug.</summary>
    private static void RequireOf(PgId pg, StoreOp op)
    {
        bool isExported = op switch
        {
            CreateCollection or SetMeta or SetLog => true,
            ObjectStoreOp { Object: var id } when id.Pool != pg.Pool || id.Snapshot != ObjectId.Head => false,
            CloneObject clone => clone.Target.Snapshot is > 0 and < ObjectId.Head && clone.Target.Family.Equals(clone.Object),
            TouchObject or ClearXattrs or ClearOmap or SetXattr or SetOmap or ZeroData or WriteData or TruncateData => true,
            _ => op is SetVersion or SetShown,
        };
        if (!isExported)
        {
            throw new MalformedDataException($"exported PG is damaged: its {op.GetType().Name} is no part of pg {pg}");
        }
    }

    private static PgId ReadPg(ReadOnlySpan<byte> first)
    {
        if (!first.StartsWith(Magic) && !first.StartsWith(FirstMagic))
        {
            throw new MalformedDataException("not an exported PG");
        }

        var reader = new ByteReader(first[Magic.Length..]);
        return new PgId(reader.VarInt(), reader.VarUInt32());
    }

    /// <summary>Exports the oldest state, then each later one as a delta, so that the imported states share data as these do.</summary>
    private static async Task ExportObjectAsync(
        ObjectStore store, PgId pg, ObjectId id, ArchiveFrames output, CancellationToken cancellationToken)
    {
        (ObjectId Id, ObjectStat Stat)? before = null;
        foreach ((ObjectId Id, ObjectStat Stat) state in ObjectStates.List(store, pg, id).Reverse())
        {
            IReadOnlyList<StoredRange> data = before is { } older
                ? ObjectStates.ListDifferences(store, pg, older, state.Stat)
                : [new StoredRange(0, state.Stat.Size)];
            await ExportStateAsync(store, pg, id, state, data, output, cancellationToken);
            before = state;
        }
    }

    private static async Task ExportStateAsync(
        ObjectStore store,
        PgId pg,
        ObjectId id,
        (ObjectId Id, ObjectStat Stat) state,
        IReadOnlyList<StoredRange> ranges,
        ArchiveFrames output,
        CancellationToken cancellationToken)
    {
        var transaction = new StoreTransaction().Add(new TouchObject(id)).Add(new ClearXattrs(id)).Add(new ClearOmap(id));
        foreach ((string name, byte[] value) in store.GetXattrs(pg, state.Id))
        {
            transaction.Add(new SetXattr(id, name, value));
        }

        foreach (StoredRange range in ranges)
        {
            transaction.Add(new ZeroData(id, range.Offset, range.Length)); // This preserves the holes.
        }

        foreach (StoredRange range in ranges.SelectMany(r => store.ListData(pg, state.Id, r.Offset, r.Length)))
        {
            for (ulong at = range.Offset; at < range.End;)
            {
                int length = (int)Math.Min(DataBytesMax, range.End - at);
                using StoreBuffer? data = await store.ReadAsync(pg, state.Id, at, length, cancellationToken);
                transaction.Add(new WriteData(id, at, data!.Memory));
                at += (ulong)data.Memory.Length;
                await output.WriteAsync(transaction, cancellationToken);
                transaction = new StoreTransaction();
            }
        }

        string? after = null;
        while (store.GetOmapRange(pg, state.Id, after, KeysMax) is { Count: > 0 } page)
        {
            foreach ((string key, byte[] value) in page)
            {
                transaction.Add(new SetOmap(id, key, value));
            }

            after = page[^1].Key;
            await output.WriteAsync(transaction, cancellationToken);
            transaction = new StoreTransaction();
        }

        transaction.Add(new TruncateData(id, state.Stat.Size)).Add(new SetVersion(id, state.Stat.Version, state.Stat.ModifiedUnixMs));
        if (state.Stat.Since != 0 || state.Stat.IsGone || state.Stat.Older != 0)
        {
            transaction.Add(new SetShown(id, state.Stat.Since, state.Stat.IsGone));
        }

        if (state.Id.Snapshot != ObjectId.Head)
        {
            transaction.Add(new CloneObject(id, state.Id));
        }

        await output.WriteAsync(transaction, cancellationToken);
    }
}

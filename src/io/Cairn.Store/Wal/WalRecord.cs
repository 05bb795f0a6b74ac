using System.Buffers;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Extents;
using Cairn.Store.Staging;
using Cairn.Store.Transactions;

namespace Cairn.Store.Wal;

/// <summary>
/// One transaction in the WAL: the PG, the location of each write's data (inline, in the batch's blocks, or in pieces
/// in segments), the transaction's header, and then the inline data.
/// </summary>
internal sealed record WalRecord(
    ulong Sequence,
    PgId Pg,
    StoreTransaction Transaction,
    IReadOnlyList<WriteDataLocation> Placements
)
{
    private const byte Inline = 0;
    private const byte Stored = 1;
    private const byte InBlocks = 2;
    private const int MaxWrites = 1 << 20;

    /// <summary>Writes the part before the header, which depends on where the writes were placed.</summary>
    public static void EncodeDataLocations(PgId pg, List<WriteDataLocation> placements, IBufferWriter<byte> output)
    {
        var writer = new ByteWriter(output);
        writer.WriteVarInt(pg.Pool);
        writer.WriteVarUInt(pg.ShardedSeed);
        writer.WriteVarUInt((ulong)placements.Count);
        foreach (WriteDataLocation placement in placements)
        {
            if (placement.Staged is { } staged)
            {
                writer.WriteByte(staged.FillsBlocks ? InBlocks : Inline);
                continue;
            }

            writer.WriteByte(Stored);
            writer.WriteVarUInt((ulong)placement.Pieces.Count);
            foreach (AllocatedExtent piece in placement.Pieces)
            {
                writer.WriteVarUInt(piece.Chunk);
                writer.WriteVarUInt((ulong)piece.Extent.Offset);
                writer.WriteVarUInt((ulong)piece.Extent.Length);
                ChunkCodec.EncodeLocation(piece.Extent, writer);
            }
        }
    }

    /// <exception cref="MalformedDataException">
    /// The record is invalid, although its batch's checksum is correct.
    /// </exception>
    public static WalRecord Decode(WalEntry entry, StagedBlobPool buffers)
    {
        var reader = new ByteReader(entry.Record.Span);
        (PgId pg, (byte Kind, AllocatedExtent[] Pieces)[] locations) = DecodeDataLocations(ref reader);
        ReadOnlySpan<byte> header = reader.ReadBytes();
        ReadOnlyMemory<byte> rest = entry.Record[^reader.Remaining..];
        int inBlocks = 0;
        var placements = new List<WriteDataLocation>(locations.Length);
        StoreTransaction transaction = StoreTransactionCodec.Decode(header, length =>
        {
            if (length == 0)
            {
                return default;
            }

            int write = placements.Count;
            if (write == locations.Length)
            {
                throw new MalformedDataException("a write has no data location");
            }

            (byte kind, AllocatedExtent[] pieces) = locations[write];
            if (kind == Stored)
            {
                placements.Add(new WriteDataLocation(null, pieces));
                return PlaceholderMemory.Create(length);
            }

            ReadOnlyMemory<byte> source =
                kind == Inline ? rest : entry.Blocks[Math.Min(inBlocks, entry.Blocks.Length)..];
            if (length > source.Length)
            {
                throw new MalformedDataException("write data is truncated");
            }

            StagedBlob blob = buffers.Rent(new StagedWriteId(entry.Sequence, write), source.Span[..length]);
            placements.Add(new WriteDataLocation(blob, []));
            if (kind == Inline)
            {
                rest = rest[length..];
            }
            else
            {
                blob.SetLocation(entry.Slot, entry.Position + inBlocks);
                inBlocks += blob.BlockBytes;
            }

            return source[..length];
        });
        return rest.IsEmpty && placements.Count == locations.Length
            ? new WalRecord(entry.Sequence, pg, transaction, placements)
            : throw new MalformedDataException("record has trailing data or unused data locations");
    }

    /// <summary>Returns the extents of a record's bulk data without decoding the rest of the record.</summary>
    public static IEnumerable<Extent> GetBulkExtents(ReadOnlyMemory<byte> record)
    {
        var reader = new ByteReader(record.Span);
        return DecodeDataLocations(ref reader).Places.SelectMany(static p => p.Pieces).Select(static p => p.Extent);
    }

    private static (PgId Pg, (byte Kind, AllocatedExtent[] Pieces)[] Places) DecodeDataLocations(ref ByteReader reader)
    {
        var pg = PgId.FromShardedSeed(reader.ReadVarInt(), reader.ReadVarUInt32());
        var locations = new (byte Kind, AllocatedExtent[] Pieces)[reader.ReadCount(MaxWrites)];
        for (int i = 0; i < locations.Length; i++)
        {
            locations[i] = reader.ReadByte() switch
            {
                Stored => (Stored, DecodeExtents(ref reader)),
                (Inline or InBlocks) and byte kind => (kind, []),
                byte kind => throw new MalformedDataException($"unknown data location kind {kind}"),
            };
        }

        return (pg, locations);
    }

    private static AllocatedExtent[] DecodeExtents(ref ByteReader reader)
    {
        var pieces = new AllocatedExtent[reader.ReadCount(MaxWrites)];
        for (int i = 0; i < pieces.Length; i++)
        {
            uint chunk = reader.ReadVarUInt32();
            int offset = reader.ReadCount(ExtentLayout.ChunkBytes);
            int length = reader.ReadCount(ExtentLayout.ChunkBytes - offset);
            pieces[i] = new AllocatedExtent(chunk, ChunkCodec.DecodeLocation(offset, length, ref reader));
        }

        return pieces;
    }

    /// <summary>A placeholder for data that is in a segment. It has a length, but reading it is a bug.</summary>
    private sealed class PlaceholderMemory : MemoryManager<byte>
    {
        private static readonly PlaceholderMemory Instance = new();

        public static ReadOnlyMemory<byte> Create(int length) => Instance.CreateMemory(length);

        public override Span<byte> GetSpan() =>
            throw new InvariantException("cannot access the data of this write: it is stored in a segment");

        public override MemoryHandle Pin(int elementIndex = 0) =>
            throw new InvariantException("cannot access the data of this write: it is stored in a segment");

        public override void Unpin() { }

        protected override void Dispose(bool disposing) { }
    }
}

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
/// One transaction in the WAL: PG, for each write with data where it is (here, in blocks of the batch, or in pieces stored in segments),
/// the transaction's header, and behind it the data that is here.
/// </summary>
internal sealed record WalRecord(ulong Sequence, PgId Pg, StoreTransaction Transaction, IReadOnlyList<WritePlacement> Placements)
{
    private const byte Here = 0;
    private const byte Stored = 1;
    private const byte InBlocks = 2;
    private const int WritesMax = 1 << 20;

    /// <summary>Writes the part before the header, which depends on where the writes were placed.</summary>
    public static void EncodePlacements(PgId pg, List<WritePlacement> placements, IBufferWriter<byte> output)
    {
        var writer = new ByteWriter(output);
        writer.VarInt(pg.Pool);
        writer.VarUInt(pg.Seed);
        writer.VarUInt((ulong)placements.Count);
        foreach (WritePlacement placement in placements)
        {
            if (placement.Staged is { } staged)
            {
                writer.Byte(staged.FillsBlocks ? InBlocks : Here);
                continue;
            }

            writer.Byte(Stored);
            writer.VarUInt((ulong)placement.Pieces.Count);
            foreach (PlacedPiece piece in placement.Pieces)
            {
                writer.VarUInt(piece.Chunk);
                writer.VarUInt((ulong)piece.Extent.Offset);
                writer.VarUInt((ulong)piece.Extent.Length);
                ChunkCodec.EncodePlace(piece.Extent, writer);
            }
        }
    }

    /// <exception cref="MalformedDataException">The record is invalid, although its batch's checksum is right.</exception>
    public static WalRecord Decode(WalEntry entry, StagedBuffers buffers)
    {
        var reader = new ByteReader(entry.Record.Span);
        (PgId pg, (byte Kind, PlacedPiece[] Pieces)[] places) = DecodePlacements(ref reader);
        ReadOnlySpan<byte> header = reader.Bytes();
        ReadOnlyMemory<byte> rest = entry.Record[^reader.Remaining..];
        int inBlocks = 0;
        var placements = new List<WritePlacement>(places.Length);
        StoreTransaction transaction = StoreTransactionCodec.Decode(header, length =>
        {
            if (length == 0)
            {
                return default;
            }

            int write = placements.Count;
            if (write == places.Length)
            {
                throw new MalformedDataException("a write has no placement");
            }

            (byte kind, PlacedPiece[] pieces) = places[write];
            if (kind == Stored)
            {
                placements.Add(new WritePlacement(null, pieces));
                return AbsentData.OfLength(length);
            }

            ReadOnlyMemory<byte> source = kind == Here ? rest : entry.Blocks[Math.Min(inBlocks, entry.Blocks.Length)..];
            if (length > source.Length)
            {
                throw new MalformedDataException("data is cut short");
            }

            StagedBlob blob = buffers.Rent(new StagedId(entry.Sequence, write), source.Span[..length]);
            placements.Add(new WritePlacement(blob, []));
            if (kind == Here)
            {
                rest = rest[length..];
                blob.SetPlace(null, 0); // Up to version 3, data that fills blocks was in the record too.
            }
            else
            {
                blob.SetPlace(entry.Slot, entry.Position + inBlocks);
                inBlocks += blob.BlockBytes;
            }

            return source[..length];
        });
        return rest.IsEmpty && placements.Count == places.Length
            ? new WalRecord(entry.Sequence, pg, transaction, placements)
            : throw new MalformedDataException("record has data or placements left over");
    }

    /// <summary>Where a record's bulk data is, without decoding more of it.</summary>
    public static IEnumerable<Extent> BulkOf(ReadOnlyMemory<byte> record)
    {
        var reader = new ByteReader(record.Span);
        return DecodePlacements(ref reader).Places.SelectMany(static p => p.Pieces).Select(static p => p.Extent);
    }

    private static (PgId Pg, (byte Kind, PlacedPiece[] Pieces)[] Places) DecodePlacements(ref ByteReader reader)
    {
        var pg = new PgId(reader.VarInt(), reader.VarUInt32());
        var places = new (byte Kind, PlacedPiece[] Pieces)[reader.Count(WritesMax)];
        for (int i = 0; i < places.Length; i++)
        {
            places[i] = reader.Byte() switch
            {
                Stored => (Stored, DecodePieces(ref reader)),
                (Here or InBlocks) and byte kind => (kind, []),
                byte kind => throw new MalformedDataException($"write placement {kind}"),
            };
        }

        return (pg, places);
    }

    private static PlacedPiece[] DecodePieces(ref ByteReader reader)
    {
        var pieces = new PlacedPiece[reader.Count(WritesMax)];
        for (int i = 0; i < pieces.Length; i++)
        {
            uint chunk = reader.VarUInt32();
            int offset = reader.Count(ExtentLayout.ChunkBytes);
            int length = reader.Count(ExtentLayout.ChunkBytes - offset);
            pieces[i] = new PlacedPiece(chunk, ChunkCodec.DecodePlace(offset, length, ref reader));
        }

        return pieces;
    }

    /// <summary>A placeholder for data that is in a segment. It has a length, but reading it is a bug.</summary>
    private sealed class AbsentData : MemoryManager<byte>
    {
        private static readonly AbsentData Instance = new();

        public static ReadOnlyMemory<byte> OfLength(int length) => Instance.CreateMemory(length);

        public override Span<byte> GetSpan() => throw new InvariantException("this write's data is in a segment");

        public override MemoryHandle Pin(int elementIndex = 0) => throw new InvariantException("this write's data is in a segment");

        public override void Unpin()
        {
        }

        protected override void Dispose(bool disposing)
        {
        }
    }
}

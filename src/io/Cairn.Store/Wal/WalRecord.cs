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
    // These are the kinds of data location: in the record, in segments, or in the blocks of the batch.
    private const byte Inline = 0;
    private const byte Stored = 1;
    private const byte InBlocks = 2;

    private const int MaxWrites = 1 << 20;

    /// <summary>
    /// Writes the start of a WAL record: the PG, and where the data of each write is. The header, which is the encoded
    /// transaction, follows this part.
    /// </summary>
    public static void EncodeDataLocations(PgId pg, List<WriteDataLocation> placements, IBufferWriter<byte> output)
    {
        var writer = new ByteWriter(output);
        writer.WriteVarInt(pg.Pool);
        writer.WriteVarUInt(pg.ShardedSeed);
        writer.WriteVarUInt((ulong)placements.Count);
        foreach (WriteDataLocation placement in placements)
        {
            if (placement.Staged is not null)
            {
                // The data of a staged (small) write is in the WAL: in blocks of its own, or inline in the record.
                writer.WriteByte(placement.Staged.FillsBlocks ? InBlocks : Inline);
                continue;
            }

            // The data of any other write is stored in data files, so the record lists its locations.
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
        PgId pg = DecodePg(ref reader);
        EncodedLocation[] locations = DecodeDataLocations(ref reader);
        ReadOnlySpan<byte> header = reader.ReadBytes();
        ReadOnlyMemory<byte> inlineData = entry.Record[^reader.Remaining..];

        var dataReader = new WriteDataReader(entry, locations, inlineData, buffers);
        StoreTransaction transaction = StoreTransactionCodec.Decode(header, dataReader.ReadNext);
        if (!dataReader.IsFullyConsumed)
        {
            throw new MalformedDataException("record has trailing data or unused data locations");
        }

        return new WalRecord(entry.Sequence, pg, transaction, dataReader.Placements);
    }

    /// <summary>Returns the extents of a record's bulk data without decoding the rest of the record.</summary>
    public static IEnumerable<Extent> GetBulkExtents(ReadOnlyMemory<byte> record)
    {
        var reader = new ByteReader(record.Span);
        DecodePg(ref reader); // The PG is not needed, but it precedes the locations.
        EncodedLocation[] locations = DecodeDataLocations(ref reader);
        return locations.SelectMany(static location => location.Pieces).Select(static piece => piece.Extent);
    }

    private static PgId DecodePg(ref ByteReader reader)
    {
        long pool = reader.ReadVarInt();
        uint shardedSeed = reader.ReadVarUInt32();
        return PgId.FromShardedSeed(pool, shardedSeed);
    }

    private static EncodedLocation[] DecodeDataLocations(ref ByteReader reader)
    {
        int count = reader.ReadCount(MaxWrites);
        var locations = new EncodedLocation[count];
        for (int i = 0; i < locations.Length; i++)
        {
            byte kind = reader.ReadByte();
            AllocatedExtent[] pieces = kind switch
            {
                Stored => DecodeExtents(ref reader),
                Inline or InBlocks => [],
                _ => throw new MalformedDataException($"unknown data location kind {kind}"),
            };
            locations[i] = new EncodedLocation(kind, pieces);
        }

        return locations;
    }

    private static AllocatedExtent[] DecodeExtents(ref ByteReader reader)
    {
        int count = reader.ReadCount(MaxWrites);
        var pieces = new AllocatedExtent[count];
        for (int i = 0; i < pieces.Length; i++)
        {
            uint chunk = reader.ReadVarUInt32();
            int offset = reader.ReadCount(ExtentLayout.ChunkBytes);
            int length = reader.ReadCount(ExtentLayout.ChunkBytes - offset);
            Extent extent = ChunkCodec.DecodeLocation(offset, length, ref reader);
            pieces[i] = new AllocatedExtent(chunk, extent);
        }

        return pieces;
    }

    /// <summary>The location of one write's data as the record states it. Only stored data has pieces.</summary>
    private readonly record struct EncodedLocation(byte Kind, AllocatedExtent[] Pieces);

    /// <summary>
    /// Supplies the data of each write while a transaction's header is decoded, and collects the placements. Data that
    /// is in the WAL is copied to staged blobs.
    /// </summary>
    private sealed class WriteDataReader(
        WalEntry entry,
        EncodedLocation[] locations,
        ReadOnlyMemory<byte> inlineData,
        StagedBlobPool buffers
    )
    {
        private ReadOnlyMemory<byte> _remainingInlineData = inlineData;
        private int _consumedBlockBytes;

        public List<WriteDataLocation> Placements { get; } = new(locations.Length);

        public bool IsFullyConsumed => _remainingInlineData.IsEmpty && Placements.Count == locations.Length;

        /// <summary>Returns the data of the next write, which has the given length.</summary>
        public ReadOnlyMemory<byte> ReadNext(int length)
        {
            // An empty write has no data location.
            if (length == 0)
            {
                return default;
            }

            // Data that was written directly to a data file (segment) is not in the WAL, and is not read.
            EncodedLocation location = GetNextLocation();
            if (location.Kind == Stored)
            {
                return SkipStored(location, length);
            }

            // The data is in the WAL: either in the record itself, or in the blocks after the records of its batch.
            return location.Kind == Inline ? ReadInline(length) : ReadFromBlocks(length);
        }

        /// <summary>Returns the location of the first write that has no placement yet.</summary>
        private EncodedLocation GetNextLocation()
        {
            if (Placements.Count == locations.Length)
            {
                throw new MalformedDataException("a write has no data location");
            }

            return locations[Placements.Count];
        }

        /// <summary>
        /// Returns a placeholder for data that is already in segments. Replay needs only its length and its pieces.
        /// </summary>
        private ReadOnlyMemory<byte> SkipStored(EncodedLocation location, int length)
        {
            Placements.Add(new WriteDataLocation(Staged: null, location.Pieces));
            return PlaceholderMemory.Create(length);
        }

        private ReadOnlyMemory<byte> ReadInline(int length)
        {
            ReadOnlyMemory<byte> data = TakePrefix(_remainingInlineData, length);
            AddStagedPlacement(data);
            _remainingInlineData = _remainingInlineData[length..];
            return data;
        }

        private ReadOnlyMemory<byte> ReadFromBlocks(int length)
        {
            int start = Math.Min(_consumedBlockBytes, entry.Blocks.Length);
            ReadOnlyMemory<byte> data = TakePrefix(entry.Blocks[start..], length);

            StagedBlob blob = AddStagedPlacement(data);
            blob.SetLocation(entry.Slot, entry.Position + _consumedBlockBytes);
            _consumedBlockBytes += blob.BlockBytes;
            return data;
        }

        private StagedBlob AddStagedPlacement(ReadOnlyMemory<byte> data)
        {
            var id = new StagedWriteId(entry.Sequence, WriteIndex: Placements.Count);
            StagedBlob blob = buffers.Rent(id, data.Span);
            Placements.Add(new WriteDataLocation(blob, Pieces: []));
            return blob;
        }

        private static ReadOnlyMemory<byte> TakePrefix(ReadOnlyMemory<byte> source, int length)
        {
            if (length > source.Length)
            {
                throw new MalformedDataException("write data is truncated");
            }

            return source[..length];
        }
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

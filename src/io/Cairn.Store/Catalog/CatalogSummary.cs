using System.Runtime.InteropServices;
using Cairn.Objects.Binary;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>The totals that startup could otherwise learn only by reading the entire index.</summary>
/// <param name="DefragmentationCredit">See <see cref="StoreCatalog.DefragmentationCredit"/>.</param>
/// <param name="StagedChunks">The chunks that refer to data which is only in the WAL.</param>
internal sealed record CatalogSummary(
    ulong NextId,
    long ObjectCount,
    long DataBytes,
    long DefragmentationCredit,
    List<ChunkId> StagedChunks
)
{
    public static ReadOnlySpan<byte> Key => [(byte)RecordKind.Summary];

    public static CatalogSummary Decode(ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        ulong nextId = reader.ReadVarUInt();
        long objectCount = reader.ReadVarInt();
        long dataBytes = reader.ReadVarInt();
        long defragmentationCredit = reader.ReadVarInt();

        List<ChunkId> stagedChunks = [];
        ChunkIdCodec.Decode(reader, stagedChunks);
        return new CatalogSummary(nextId, objectCount, dataBytes, defragmentationCredit, stagedChunks);
    }

    public void Encode(ByteWriter writer)
    {
        writer.WriteVarUInt(NextId);
        writer.WriteVarInt(ObjectCount);
        writer.WriteVarInt(DataBytes);
        writer.WriteVarInt(DefragmentationCredit);
        ChunkIdCodec.Encode(CollectionsMarshal.AsSpan(StagedChunks), writer);
    }
}

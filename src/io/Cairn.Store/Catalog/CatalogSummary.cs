using System.Runtime.InteropServices;
using Cairn.Objects.Binary;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>What startup could otherwise learn only by reading the entire index.</summary>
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
        CatalogSummary summary = new(
            reader.ReadVarUInt(),
            reader.ReadVarInt(),
            reader.ReadVarInt(),
            reader.ReadVarInt(),
            []
        );
        ChunkIdCodec.Decode(reader, summary.StagedChunks);
        return summary;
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

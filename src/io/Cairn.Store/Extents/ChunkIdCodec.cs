using Cairn.Objects.Binary;

namespace Cairn.Store.Extents;

/// <summary>
/// Encodes a set of chunk IDs in order, each as the difference from the previous object and its number.
/// </summary>
internal static class ChunkIdCodec
{
    /// <param name="ids">The IDs, which are sorted in place. Duplicates are dropped.</param>
    public static void Encode(Span<ChunkId> ids, ByteWriter writer)
    {
        ids.Sort();
        for (int i = 0; i < ids.Length; i++)
        {
            if (i == 0 || ids[i] != ids[i - 1])
            {
                writer.WriteVarUInt(ids[i].Uid - (i == 0 ? 0 : ids[i - 1].Uid));
                writer.WriteVarUInt(ids[i].Number);
            }
        }
    }

    /// <summary>Decodes the rest of a record.</summary>
    public static void Decode(ByteReader reader, List<ChunkId> ids)
    {
        for (ulong uid = 0; reader.Remaining > 0; )
        {
            ids.Add(new ChunkId(uid += reader.ReadVarUInt(), reader.ReadVarUInt32()));
        }
    }
}

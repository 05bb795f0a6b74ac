using Cairn.Objects.Binary;

namespace Cairn.Store.Extents;

/// <summary>
/// Encodes a set of chunk IDs in order, each as the difference between its object ID and the previous one, followed by
/// its chunk number.
/// </summary>
internal static class ChunkIdCodec
{
    /// <param name="ids">The IDs, which are sorted in place. Duplicates are dropped.</param>
    public static void Encode(Span<ChunkId> ids, ByteWriter writer)
    {
        ids.Sort();
        for (int i = 0; i < ids.Length; i++)
        {
            bool isDuplicate = i > 0 && ids[i] == ids[i - 1];
            if (isDuplicate)
            {
                continue;
            }

            ulong previousUid = i == 0 ? 0 : ids[i - 1].Uid;
            writer.WriteVarUInt(ids[i].Uid - previousUid);
            writer.WriteVarUInt(ids[i].Number);
        }
    }

    /// <summary>Decodes the rest of a record.</summary>
    public static void Decode(ByteReader reader, List<ChunkId> ids)
    {
        ulong uid = 0;
        while (reader.Remaining > 0)
        {
            uid += reader.ReadVarUInt();
            uint number = reader.ReadVarUInt32();
            ids.Add(new ChunkId(uid, number));
        }
    }
}

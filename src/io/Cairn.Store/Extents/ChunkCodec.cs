using Cairn.Objects.Binary;

namespace Cairn.Store.Extents;

/// <summary>A chunk as bytes in its index record: count, then for each extent its gap to the one before, length, and place.</summary>
internal static class ChunkCodec
{
    private const byte Staged = 1;
    private const byte Stored = 2;
    private const byte Hole = 3;

    public static void Encode(Chunk chunk, ByteWriter writer)
    {
        writer.VarUInt((ulong)chunk.Extents.Length);
        int end = 0;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            writer.VarUInt((ulong)(extent.Offset - end));
            writer.VarUInt((ulong)extent.Length);
            end = extent.End;
            if (extent.IsStored)
            {
                writer.Byte(Stored);
                EncodePlace(extent, writer);
            }
            else if (extent.IsHole)
            {
                writer.Byte(Hole);
            }
            else
            {
                writer.Byte(Staged);
                writer.VarUInt(extent.Write.Sequence);
                writer.VarUInt((ulong)extent.Write.Write);
                writer.VarUInt((ulong)extent.Position);
            }
        }
    }

    public static Chunk Decode(ulong uid, uint number, ref ByteReader reader)
    {
        var chunk = new Chunk(uid, number) { IsInIndex = true };
        int count = reader.Count(ExtentLayout.ChunkBytes);
        int end = 0;
        for (int i = 0; i < count; i++)
        {
            int offset = end + reader.Count(ExtentLayout.ChunkBytes - end);
            int length = reader.Count(ExtentLayout.ChunkBytes - offset);
            end = offset + length;
            byte place = reader.Byte();
            chunk.Append(place switch
            {
                Staged => Extent.Staged(
                    offset, length, new StagedId(reader.VarUInt(), reader.Count(int.MaxValue)), reader.Count(int.MaxValue)),
                Stored => DecodePlace(offset, length, ref reader),
                Hole => Extent.Hole(offset, length),
                _ => throw new MalformedDataException($"extent place {place}"),
            });
        }

        return chunk;
    }

    /// <summary>Whether an encoded chunk has data in one of the segments. It allocates nothing.</summary>
    public static bool IsIn(ref ByteReader reader, HashSet<int> slots)
    {
        for (int count = reader.Count(ExtentLayout.ChunkBytes); count > 0; count--)
        {
            reader.VarUInt(); // Gap and length.
            reader.VarUInt();
            byte place = reader.Byte();
            if (place == Hole)
            {
                continue;
            }

            if (place == Staged)
            {
                reader.VarUInt(); // Transaction, write and position.
                reader.VarUInt();
                reader.VarUInt();
                continue;
            }

            if (slots.Contains(reader.Count(int.MaxValue)))
            {
                return true;
            }

            reader.VarUInt(); // Position and skip.
            reader.VarUInt();
            for (int sums = ExtentLayout.UnitCount(reader.Count(ExtentLayout.ChunkBytes + ExtentLayout.UnitBytes)); sums > 0; sums--)
            {
                reader.UInt32();
            }
        }

        return false;
    }

    public static void EncodePlace(in Extent extent, ByteWriter writer)
    {
        writer.VarUInt((ulong)extent.Slot);
        writer.VarUInt((ulong)extent.Position);
        writer.VarUInt((ulong)extent.Skip);
        writer.VarUInt((ulong)extent.StoredLength);
        foreach (uint sum in extent.Sums)
        {
            writer.UInt32(sum);
        }
    }

    public static Extent DecodePlace(int offset, int length, ref ByteReader reader)
    {
        int slot = reader.Count(int.MaxValue);
        int position = reader.Count(int.MaxValue);
        int skip = reader.Count(ExtentLayout.UnitBytes - 1);
        int storedLength = reader.Count(ExtentLayout.ChunkBytes + ExtentLayout.UnitBytes);
        if (length == 0 || storedLength < skip + length)
        {
            throw new MalformedDataException(length == 0 ? "extent is empty" : "extent is longer than what is stored");
        }

        if (storedLength <= ExtentLayout.UnitBytes)
        {
            return new Extent(offset, length, slot, position, skip, storedLength, reader.UInt32());
        }

        uint[] sums = new uint[ExtentLayout.UnitCount(storedLength)];
        for (int i = 0; i < sums.Length; i++)
        {
            sums[i] = reader.UInt32();
        }

        return new Extent(offset, length, slot, position, skip, storedLength, sums);
    }
}

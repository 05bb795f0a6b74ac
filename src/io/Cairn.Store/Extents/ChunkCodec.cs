using Cairn.Objects.Binary;

namespace Cairn.Store.Extents;

/// <summary>
/// Encodes a chunk as an index record: the extent count, then for each extent the gap from the previous one, its length
/// and its location.
/// </summary>
internal static class ChunkCodec
{
    private const byte Staged = 1;
    private const byte Stored = 2;
    private const byte Hole = 3;

    public static void Encode(Chunk chunk, ByteWriter writer)
    {
        writer.WriteVarUInt((ulong)chunk.Extents.Length);
        int end = 0;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            writer.WriteVarUInt((ulong)(extent.Offset - end));
            writer.WriteVarUInt((ulong)extent.Length);
            end = extent.End;

            if (extent.IsStored)
            {
                writer.WriteByte(Stored);
                EncodeLocation(extent, writer);
            }
            else if (extent.IsHole)
            {
                writer.WriteByte(Hole);
            }
            else
            {
                writer.WriteByte(Staged);
                writer.WriteVarUInt(extent.Write.Sequence);
                writer.WriteVarUInt((ulong)extent.Write.WriteIndex);
                writer.WriteVarUInt((ulong)extent.Position);
            }
        }
    }

    public static Chunk Decode(ChunkId id, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        var chunk = new Chunk(id) { IsInIndex = true };
        int count = reader.ReadCount(ExtentLayout.ChunkBytes);
        chunk.Reserve(count);

        int end = 0;
        for (int i = 0; i < count; i++)
        {
            int gap = reader.ReadCount(ExtentLayout.ChunkBytes - end);
            int offset = end + gap;
            int length = reader.ReadCount(ExtentLayout.ChunkBytes - offset);
            end = offset + length;

            byte kind = reader.ReadByte();
            Extent extent = kind switch
            {
                Staged => DecodeStaged(offset, length, ref reader),
                Stored => DecodeLocation(offset, length, ref reader),
                Hole => Extent.CreateHole(offset, length),
                _ => throw new MalformedDataException($"unknown extent kind {kind}"),
            };
            chunk.Append(extent);
        }

        reader.EnsureFullyConsumed();
        return chunk;
    }

    public static void EncodeLocation(in Extent extent, ByteWriter writer)
    {
        writer.WriteVarUInt((ulong)extent.Slot);
        writer.WriteVarUInt((ulong)extent.Position);
        writer.WriteVarUInt((ulong)extent.Skip);
        writer.WriteVarUInt((ulong)extent.StoredLength);
        foreach (uint checksum in extent.Checksums)
        {
            writer.WriteUInt32(checksum);
        }
    }

    public static Extent DecodeLocation(int offset, int length, ref ByteReader reader)
    {
        int slot = reader.ReadCount(int.MaxValue);
        int position = reader.ReadCount(int.MaxValue);
        int skip = reader.ReadCount(ExtentLayout.UnitBytes - 1);
        int storedLength = reader.ReadCount(ExtentLayout.ChunkBytes + ExtentLayout.UnitBytes);
        if (length == 0)
        {
            throw new MalformedDataException("extent is empty");
        }

        if (storedLength < skip + length)
        {
            throw new MalformedDataException("extent is longer than its stored data");
        }

        if (storedLength <= ExtentLayout.UnitBytes)
        {
            uint checksum = reader.ReadUInt32();
            return new Extent(offset, length, slot, position, skip, storedLength, checksum);
        }

        uint[] checksums = new uint[ExtentLayout.GetChecksumUnitCount(storedLength)];
        for (int i = 0; i < checksums.Length; i++)
        {
            checksums[i] = reader.ReadUInt32();
        }

        return new Extent(offset, length, slot, position, skip, storedLength, checksums);
    }

    private static Extent DecodeStaged(int offset, int length, ref ByteReader reader)
    {
        ulong sequence = reader.ReadVarUInt();
        int writeIndex = reader.ReadCount(int.MaxValue);
        int position = reader.ReadCount(int.MaxValue);
        return Extent.CreateStaged(offset, length, new StagedWriteId(sequence, writeIndex), position);
    }
}

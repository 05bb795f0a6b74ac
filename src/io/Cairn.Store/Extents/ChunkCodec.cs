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
    private const byte Lost = 4;

    /// <summary>
    /// Writes the extent count, and for each extent the gap before it, its length, kind and location.
    /// </summary>
    public static void Encode(Chunk chunk, ByteWriter writer)
    {
        writer.WriteVarUInt((ulong)chunk.Extents.Length);
        int previousEnd = 0;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            writer.WriteVarUInt((ulong)(extent.Offset - previousEnd));
            writer.WriteVarUInt((ulong)extent.Length);
            previousEnd = extent.End;

            if (extent.IsStored)
            {
                writer.WriteByte(Stored);
                EncodeLocation(extent, writer);
            }
            else if (extent.IsHole)
            {
                writer.WriteByte(Hole);
            }
            else if (extent.IsLost)
            {
                writer.WriteByte(Lost);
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

    /// <summary>Reads a chunk that <see cref="Encode"/> has written.</summary>
    public static Chunk Decode(ChunkId id, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        var chunk = new Chunk(id) { IsInIndex = true };
        int count = reader.ReadCount(ExtentLayout.ChunkBytes);
        chunk.Reserve(count);

        int previousEnd = 0;
        for (int i = 0; i < count; i++)
        {
            // The argument of ReadCount is an upper bound, which keeps the extent within the chunk.
            int gap = reader.ReadCount(ExtentLayout.ChunkBytes - previousEnd);
            int offset = previousEnd + gap;
            int length = reader.ReadCount(ExtentLayout.ChunkBytes - offset);
            previousEnd = offset + length;

            byte kind = reader.ReadByte();
            Extent extent = kind switch
            {
                Staged => DecodeStaged(offset, length, ref reader),
                Stored => DecodeLocation(offset, length, ref reader),
                Hole => Extent.CreateHole(offset, length),
                Lost => Extent.CreateLost(offset, length),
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

    /// <summary>Reads the location of an extent in its segment, followed by the checksums of its 4 KiB units.</summary>
    public static Extent DecodeLocation(int offset, int length, ref ByteReader reader)
    {
        // The slot identifies the segment (data file). The extent's units start at position and cover storedLength
        // bytes, of which the first skip bytes precede the extent. The argument of ReadCount is the highest valid
        // value.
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

        // An extent holds the checksum of a single unit inline, which saves an array.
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

using System.Buffers.Binary;
using System.Numerics;

namespace Cairn.Buckets.Compression;

/// <summary>Where the frames of a compressed blob are in its encoded form. These are pure functions.</summary>
/// <remarks>
/// <para>
/// The encoded form is the frames, followed by a table with the start of each frame but the first. All frames but the
/// last have the same plain size. A frame that has its plain size is raw, and a shorter one is a zstd frame.
/// </para>
/// <para>
/// An entry of the table is an offset of 8 bytes and a CRC-32C, both little-endian. A raw frame has no checksum of its
/// own, so without the CRC a damaged table could select the wrong bytes unnoticed.
/// </para>
/// </remarks>
internal readonly record struct FrameLayout(string BlobId, long PlainBytes, int FrameBytes, long EncodedBytes)
{
    /// <summary>Larger frames hardly compress better, but each transfer would need a larger buffer.</summary>
    public const int MaxFrameBytes = 128 << 10;

    /// <summary>
    /// The limit of S3 for one request. It bounds the table, which an upload keeps in memory. Only an import can have a
    /// larger blob.
    /// </summary>
    public const long MaxPlainBytes = 5L << 30;

    public const int EntryBytes = sizeof(long) + sizeof(uint);

    /// <summary>A read fetches the entries for this many frames at once, which bounds its memory.</summary>
    public const int SectionFrames = 2048;

    public long Frames => (PlainBytes + FrameBytes - 1) / FrameBytes;

    public long TableBytes => (Frames - 1) * EntryBytes;

    private long TableOffset => EncodedBytes - TableBytes;

    /// <summary>
    /// Returns the record of the longest encoded form that a blob of up to this size can have, or null if such a blob
    /// cannot be compressed.
    /// </summary>
    public static CompressionRecord? DescribeWorstCase(long maxSize, int frameBytes)
    {
        if (maxSize is <= 0 or > MaxPlainBytes)
        {
            return null;
        }

        FrameLayout layout = new(BlobId: "", maxSize, frameBytes, EncodedBytes: 0);
        return new CompressionRecord { FrameBytes = frameBytes, EncodedSize = maxSize + layout.TableBytes };
    }

    /// <summary>Returns whether a blob of this plain size can have this record.</summary>
    public static bool IsValid(long size, CompressionRecord record)
    {
        if (size is <= 0 or > MaxPlainBytes || record.FrameBytes is <= 0 or > MaxFrameBytes)
        {
            return false;
        }

        FrameLayout layout = new(BlobId: "", size, record.FrameBytes, record.EncodedSize);
        return record.EncodedSize >= layout.Frames + layout.TableBytes && layout.TableOffset <= size;
    }

    /// <exception cref="CairnException">The blob's record is invalid.</exception>
    public static FrameLayout Of(Blob blob)
    {
        CompressionRecord record = blob.Compression;
        FrameLayout layout = new(blob.Id, blob.Size, record.FrameBytes, record.EncodedSize);
        if (!IsValid(blob.Size, record))
        {
            throw layout.CreateDamage("its record is invalid");
        }

        return layout;
    }

    /// <summary>Divides a plain range into sections, each of which needs one read of the table.</summary>
    public IEnumerable<ByteRange> Divide(ByteRange wanted)
    {
        long start = wanted.Start;
        while (start < wanted.End)
        {
            long endFrame = (start / FrameBytes) + SectionFrames;
            long end = Math.Min(endFrame * FrameBytes, wanted.End);
            yield return new ByteRange(start, end);
            start = end;
        }
    }

    /// <summary>Returns the encoded range of the entries for a section. A blob with one frame has none.</summary>
    public ByteRange LocateEntries(ByteRange section)
    {
        // The end of a frame is the start of the next, except for the last frame, which ends at the table.
        long firstFrame = Math.Max(section.Start / FrameBytes, 1);
        long lastFrame = Math.Min(GetLastFrame(section) + 1, Frames - 1);
        return new ByteRange(GetEntryOffset(firstFrame), GetEntryOffset(lastFrame + 1));
    }

    /// <summary>Plans the reads for a section, one for each frame. Each starts where the previous one ends.</summary>
    /// <param name="entries">The bytes that <see cref="LocateEntries"/> has selected.</param>
    /// <exception cref="CairnException">The table is damaged.</exception>
    public FrameRead[] PlanReads(ByteRange section, ReadOnlySpan<byte> entries)
    {
        long entriesOffset = LocateEntries(section).Start;
        long firstFrame = section.Start / FrameBytes;
        var reads = new FrameRead[GetLastFrame(section) - firstFrame + 1];

        long start = ReadStart(firstFrame, entries, entriesOffset);
        for (int i = 0; i < reads.Length; i++)
        {
            long frame = firstFrame + i;
            long end = ReadStart(frame + 1, entries, entriesOffset);
            reads[i] = PlanRead(frame, new ByteRange(start, end), section);
            start = end;
        }

        return reads;
    }

    /// <summary>Writes the entry that records where a frame starts.</summary>
    public void WriteEntry(long frame, long start, Span<byte> entry)
    {
        BinaryPrimitives.WriteInt64LittleEndian(entry, start);
        BinaryPrimitives.WriteUInt32LittleEndian(entry[sizeof(long)..], GetChecksum(frame, start));
    }

    public CairnException CreateDamage(string problem) =>
        new(CairnStatus.IoError, $"the compressed blob {BlobId} is damaged: {problem}");

    private long GetLastFrame(ByteRange section) => (section.End - 1) / FrameBytes;

    private long GetEntryOffset(long frame) => TableOffset + ((frame - 1) * EntryBytes);

    /// <summary>The checksum also covers the sizes from the index, which decide what an entry means.</summary>
    private uint GetChecksum(long frame, long start)
    {
        uint checksum = BitOperations.Crc32C(uint.MaxValue, (ulong)PlainBytes);
        checksum = BitOperations.Crc32C(checksum, (ulong)FrameBytes);
        checksum = BitOperations.Crc32C(checksum, (ulong)frame);
        return BitOperations.Crc32C(checksum, (ulong)start);
    }

    /// <param name="entriesOffset">The encoded offset of the entries.</param>
    private long ReadStart(long frame, ReadOnlySpan<byte> entries, long entriesOffset)
    {
        if (frame == 0)
        {
            return 0;
        }

        if (frame == Frames)
        {
            return TableOffset;
        }

        ReadOnlySpan<byte> entry = entries.Slice((int)(GetEntryOffset(frame) - entriesOffset), EntryBytes);
        long start = BinaryPrimitives.ReadInt64LittleEndian(entry);
        uint checksum = BinaryPrimitives.ReadUInt32LittleEndian(entry[sizeof(long)..]);
        if (checksum != GetChecksum(frame, start) || start <= 0 || start >= TableOffset)
        {
            throw CreateDamage($"the entry of frame {frame} is invalid");
        }

        return start;
    }

    private FrameRead PlanRead(long frame, ByteRange encoded, ByteRange section)
    {
        ByteRange plain = new(frame * FrameBytes, Math.Min((frame + 1) * FrameBytes, PlainBytes));
        if (encoded.IsEmpty || encoded.Length > plain.Length)
        {
            throw CreateDamage($"frame {frame} cannot have {encoded.Length} bytes");
        }

        ByteRange wanted = plain.Intersect(section).RelativeTo(plain.Start);
        bool isRaw = encoded.Length == plain.Length;
        if (isRaw)
        {
            int length = (int)wanted.Length;
            return new FrameRead(encoded.Start + wanted.Start, length, PlainBytes: length, Range.All);
        }

        return new FrameRead(encoded.Start, (int)encoded.Length, (int)plain.Length, (int)wanted.Start..(int)wanted.End);
    }
}

using System.Buffers.Binary;

namespace Cairn.Admin.Bench;

/// <summary>
/// The data that the benchmark writes: seeded random bytes, stamped with the object's number every 512 bytes. A reader
/// can therefore verify every byte regardless of the write size, and can detect data from another object or an earlier
/// run.
/// </summary>
internal sealed class BenchPayload
{
    private const int StampInterval = 512;
    private const int StampBytes = sizeof(ulong);

    private readonly byte[] _randomBytes;
    private readonly ulong _seed;

    public BenchPayload(ulong seed, int size)
    {
        _seed = seed;
        _randomBytes = new byte[size];
        new Random((int)(seed ^ (seed >> 32))).NextBytes(_randomBytes);
    }

    /// <summary>Fills a buffer with the object's contents, starting at an offset.</summary>
    public void Fill(Span<byte> buffer, long number, int offset)
    {
        _randomBytes.AsSpan(offset, buffer.Length).CopyTo(buffer);
        WriteBlockHeaders(buffer, number, offset);
    }

    /// <summary>Like <see cref="Fill"/>, for a buffer that has already been filled for this offset.</summary>
    public void WriteBlockHeaders(Span<byte> buffer, long number, int offset)
    {
        Span<byte> stamp = stackalloc byte[StampBytes];
        foreach ((int from, int noise, _) in EnumerateBlocks(offset, buffer.Length))
        {
            GetStampBytes(from, noise, number, stamp).CopyTo(buffer[(from - offset)..]);
        }
    }

    /// <summary>
    /// Compares data with the object's expected contents at an offset. Returns null if they match, or a description of
    /// the difference.
    /// </summary>
    public string? FindMismatch(ReadOnlySpan<byte> data, long number, int offset, int length)
    {
        if (data.Length != length)
        {
            return $"returned {data.Length} bytes instead of {length} at offset {offset}";
        }

        Span<byte> stamp = stackalloc byte[StampBytes];
        foreach ((int from, int noise, int end) in EnumerateBlocks(offset, length))
        {
            if (!data[(from - offset)..(noise - offset)].SequenceEqual(GetStampBytes(from, noise, number, stamp)))
            {
                return $"contains unexpected data at offset {from}";
            }

            if (!data[(noise - offset)..(end - offset)].SequenceEqual(_randomBytes.AsSpan(noise, end - noise)))
            {
                return $"is corrupt between offsets {noise} and {end}";
            }
        }

        return null;
    }

    /// <summary>
    /// Enumerates the blocks in a range of an object: the start of each block, the end of its stamp, and the end of the
    /// block.
    /// </summary>
    private static IEnumerable<(int From, int Noise, int End)> EnumerateBlocks(int offset, int length)
    {
        int end = offset + length;
        for (int block = offset - (offset % StampInterval); block < end; block += StampInterval)
        {
            yield return (
                Math.Max(block, offset),
                Math.Clamp(block + StampBytes, offset, end),
                Math.Min(block + StampInterval, end)
            );
        }
    }

    /// <summary>
    /// The part of the stamp that falls into the range. It is empty if the range begins after the stamp.
    /// </summary>
    private ReadOnlySpan<byte> GetStampBytes(int from, int to, long number, Span<byte> stamp)
    {
        int inBlock = from % StampInterval;
        BinaryPrimitives.WriteUInt64LittleEndian(
            stamp,
            _seed + ((ulong)number * 0x9E3779B97F4A7C15) + (uint)(from - inBlock)
        );
        return from < to ? stamp.Slice(inBlock, to - from) : default;
    }
}

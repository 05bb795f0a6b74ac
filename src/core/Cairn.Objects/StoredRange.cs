using System.Buffers.Binary;

namespace Cairn.Objects;

/// <summary>A byte range of an object's data that is allocated in a store.</summary>
public readonly record struct StoredRange(ulong Offset, ulong Length)
{
    private const int EncodedBytes = 16;

    /// <summary>Up to this many ranges are kept separate, however small the gaps between them.</summary>
    private const int MaxSmallGaps = 64;

    private const ulong BlockBytes = 4096;

    public ulong End => Offset + Length;

    /// <summary>Encodes each range as its offset and length, little-endian.</summary>
    public static byte[] Encode(IReadOnlyList<StoredRange> ranges)
    {
        byte[] all = new byte[ranges.Count * EncodedBytes];
        for (int i = 0; i < ranges.Count; i++)
        {
            Span<byte> entry = all.AsSpan(i * EncodedBytes);
            BinaryPrimitives.WriteUInt64LittleEndian(entry, ranges[i].Offset);
            BinaryPrimitives.WriteUInt64LittleEndian(entry[sizeof(ulong)..], ranges[i].Length);
        }

        return all;
    }

    public static StoredRange[] Decode(ReadOnlySpan<byte> encoded)
    {
        var ranges = new StoredRange[encoded.Length / EncodedBytes];
        for (int i = 0; i < ranges.Length; i++)
        {
            ReadOnlySpan<byte> entry = encoded[(i * EncodedBytes)..];
            ulong offset = BinaryPrimitives.ReadUInt64LittleEndian(entry);
            ulong length = BinaryPrimitives.ReadUInt64LittleEndian(entry[sizeof(ulong)..]);
            ranges[i] = new StoredRange(offset, length);
        }

        return ranges;
    }

    /// <summary>
    /// Sorts ranges and merges adjacent ones. If there are many, ranges less than a block apart are merged as well,
    /// because each range has a cost and such small holes free no space.
    /// </summary>
    public static IReadOnlyList<StoredRange> Merge(IEnumerable<StoredRange> ranges)
    {
        List<StoredRange> sorted = [.. ranges.OrderBy(static r => r.Offset)];
        List<StoredRange> merged = Merge(sorted, minGap: 1);
        return merged.Count <= MaxSmallGaps ? merged : Merge(merged, minGap: BlockBytes);
    }

    /// <param name="minGap">Ranges with fewer than this many bytes between them are merged.</param>
    private static List<StoredRange> Merge(List<StoredRange> ranges, ulong minGap)
    {
        List<StoredRange> merged = [];
        foreach (StoredRange next in ranges)
        {
            if (merged.Count > 0 && next.Offset < merged[^1].End + minGap)
            {
                StoredRange last = merged[^1];
                ulong end = Math.Max(last.End, next.End);
                merged[^1] = new StoredRange(last.Offset, end - last.Offset);
            }
            else
            {
                merged.Add(next);
            }
        }

        return merged;
    }

    /// <summary>
    /// Appends a range that comes after all others, merging it with the last one if they are adjacent.
    /// </summary>
    public static void Append(List<StoredRange> ranges, ulong offset, ulong end)
    {
        if (ranges.Count > 0 && ranges[^1].End == offset)
        {
            ranges[^1] = new StoredRange(ranges[^1].Offset, end - ranges[^1].Offset);
        }
        else if (offset < end)
        {
            ranges.Add(new StoredRange(offset, end - offset));
        }
    }
}

using System.Buffers.Binary;

namespace Cairn.Objects;

/// <summary>A part of an object's data that a store has; in bytes.</summary>
public readonly record struct StoredRange(ulong Offset, ulong Length)
{
    private const int EncodedBytes = 16;

    /// <summary>So many ranges are told apart, whatever lies between them.</summary>
    private const int SmallGapsMax = 64;

    private const ulong BlockBytes = 4096;

    public ulong End => Offset + Length;

    /// <summary>Encodes each range as its offset and length, little-endian.</summary>
    public static byte[] Encode(IReadOnlyList<StoredRange> ranges)
    {
        byte[] all = new byte[ranges.Count * EncodedBytes];
        for (int i = 0; i < ranges.Count; i++)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(all.AsSpan(i * EncodedBytes), ranges[i].Offset);
            BinaryPrimitives.WriteUInt64LittleEndian(all.AsSpan((i * EncodedBytes) + 8), ranges[i].Length);
        }

        return all;
    }

    public static StoredRange[] Decode(ReadOnlySpan<byte> encoded)
    {
        var ranges = new StoredRange[encoded.Length / EncodedBytes];
        for (int i = 0; i < ranges.Length; i++)
        {
            ReadOnlySpan<byte> one = encoded[(i * EncodedBytes)..];
            ranges[i] = new StoredRange(BinaryPrimitives.ReadUInt64LittleEndian(one), BinaryPrimitives.ReadUInt64LittleEndian(one[8..]));
        }

        return ranges;
    }

    /// <summary>
    /// Puts ranges in order, and joins those that meet. If there are many, those nearer to each other than a block are one, too: each costs
    /// something, and holes that small give no room back.
    /// </summary>
    public static IReadOnlyList<StoredRange> Join(IEnumerable<StoredRange> ranges)
    {
        List<StoredRange> joined = Join([.. ranges.OrderBy(static r => r.Offset)], apart: 1);
        return joined.Count <= SmallGapsMax ? joined : Join(joined, BlockBytes);
    }

    /// <param name="apart">Ranges with fewer than this many bytes between them are merged.</param>
    private static List<StoredRange> Join(List<StoredRange> ranges, ulong apart)
    {
        List<StoredRange> joined = [];
        foreach (StoredRange next in ranges)
        {
            if (joined.Count > 0 && next.Offset < joined[^1].End + apart)
            {
                joined[^1] = new StoredRange(joined[^1].Offset, Math.Max(joined[^1].End, next.End) - joined[^1].Offset);
            }
            else
            {
                joined.Add(next);
            }
        }

        return joined;
    }

    /// <summary>Appends a range that lies after all others, and merges it with the last one if they touch.</summary>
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

namespace Cairn.Volumes.Copying;

/// <summary>Finds the parts of a buffer that are worth storing, which are those that are not blocks of zeros.</summary>
internal static class ZeroBlocks
{
    /// <summary>The minimum gap with which only the zeros at both ends of a buffer are omitted.</summary>
    public const int NoGaps = int.MaxValue;

    private const int BlockBytes = Volume.SectorBytes;

    /// <summary>
    /// Returns ascending ranges that contain every byte that is not zero. They consist of whole 4 KiB blocks, except at
    /// the end of the buffer, and neither start nor end with a block of zeros.
    /// </summary>
    /// <param name="minGapBytes">The shortest run of zero blocks that separates two ranges, at least one block.</param>
    public static List<Range> FindData(ReadOnlySpan<byte> data, int minGapBytes)
    {
        int lastNonZero = data.LastIndexOfAnyExcept((byte)0);
        if (lastNonZero < 0)
        {
            return [];
        }

        int dataEnd = Math.Min(data.Length, GetBlockStart(lastNonZero) + BlockBytes);
        data = data[..dataEnd];

        List<Range> ranges = [];
        int start = FindDataBlock(data, 0);
        while (start < data.Length)
        {
            int end = FindGap(data, start + BlockBytes, minGapBytes);
            ranges.Add(start..end);
            start = FindDataBlock(data, end);
        }

        return ranges;
    }

    /// <summary>Returns the start of the next block that is not zero, or the length of the data.</summary>
    private static int FindDataBlock(ReadOnlySpan<byte> data, int position)
    {
        int zeros = data[position..].IndexOfAnyExcept((byte)0);
        return zeros < 0 ? data.Length : GetBlockStart(position + zeros);
    }

    /// <summary>Returns the start of the next long run of zero blocks, or the length of the data.</summary>
    private static int FindGap(ReadOnlySpan<byte> data, int position, int minGapBytes)
    {
        while (data.Length - position > minGapBytes)
        {
            int nextData = FindDataBlock(data, position);
            if (nextData - position >= minGapBytes)
            {
                return position;
            }

            position = nextData + BlockBytes;
        }

        return data.Length;
    }

    private static int GetBlockStart(int offset) => offset - (offset % BlockBytes);
}

namespace Cairn.Volumes.Extents;

/// <summary>
/// Converts extents of bytes into extents of 4 KiB blocks. The users of a disk assume that all bytes of a block have
/// the same status: 'qemu-img convert', for one, skips a sector that begins with a hole.
/// </summary>
internal static class BlockExtents
{
    /// <summary>Lists the extents of a range, merged. A block counts as data unless it is a hole throughout.</summary>
    /// <param name="list">
    /// Lists the extents between a start and an end, in order. There may be gaps between them.
    /// </param>
    public static async IAsyncEnumerable<VolumeExtent> ListAsync(
        long offset,
        long length,
        long size,
        Func<long, long, IAsyncEnumerable<VolumeExtent>> list
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        long end = offset + Math.Min(length, size - offset);
        VolumeExtent last = new(offset, 0, false);
        await foreach (VolumeExtent extent in list(RoundDown(offset), Math.Min(RoundUp(end), size)).NoContext())
        {
            (long start, long stop) = (extent.Offset, extent.Offset + extent.Length);
            (long Start, long End, bool IsData)[] parts = extent.IsData
                ? [(RoundDown(start), RoundUp(stop), true)]
                :
                [
                    (RoundDown(start), RoundUp(start), true),
                    (RoundUp(start), RoundDown(stop), false),
                    (RoundDown(stop), RoundUp(stop), true),
                ];
            foreach ((long partStart, long partEnd, bool isData) in parts)
            {
                long lastEnd = last.Offset + last.Length;
                (long from, long to) = (Math.Max(partStart, lastEnd), Math.Min(partEnd, end));
                if (from >= to)
                {
                    continue;
                }

                bool continues = from == lastEnd && isData == last.IsData;
                if (!continues && last.Length > 0)
                {
                    yield return last;
                }

                last = continues ? last with { Length = to - last.Offset } : new VolumeExtent(from, to - from, isData);
            }
        }

        if (last.Length > 0)
        {
            yield return last;
        }
    }

    private static long RoundDown(long offset) => offset & -Volume.SectorBytes;

    private static long RoundUp(long offset) => RoundDown(offset + Volume.SectorBytes - 1);
}

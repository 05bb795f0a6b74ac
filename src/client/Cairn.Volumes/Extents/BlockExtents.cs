namespace Cairn.Volumes.Extents;

/// <summary>
/// Converts extents of bytes into extents of 4 KiB blocks. The users of a disk assume that all bytes of a block have
/// the same status: 'qemu-img convert', for one, skips a sector that begins with a hole.
/// </summary>
internal static class BlockExtents
{
    /// <summary>
    /// Lists the runs of data and of holes in a range, rounded to 4 KiB blocks and merged where they adjoin. A block
    /// counts as data unless it is a hole throughout.
    /// </summary>
    /// <param name="volumeSize">The size of the volume, at which the range is cut off.</param>
    /// <param name="listByteExtents">
    /// Lists the extents between a start and an end, in order. There may be gaps between them.
    /// </param>
    public static async IAsyncEnumerable<VolumeExtent> ListAsync(
        long offset,
        long length,
        long volumeSize,
        Func<long, long, IAsyncEnumerable<VolumeExtent>> listByteExtents
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        long end = offset + Math.Min(length, volumeSize - offset);

        // The status of a block depends on all of its bytes, so the query is widened to whole blocks.
        long queryEnd = Math.Min(RoundUp(end), volumeSize);
        IAsyncEnumerable<VolumeExtent> byteExtents = listByteExtents(RoundDown(offset), queryEnd);

        // The latest extent is held back, because the next part may continue it.
        VolumeExtent pending = new(offset, 0, IsData: false);
        await foreach (VolumeExtent extent in byteExtents.NoContext())
        {
            foreach (Part part in AlignToBlocks(extent))
            {
                // AppendPart merges the part into pending and returns an empty extent, or else starts a new pending
                // extent and returns the finished one.
                VolumeExtent completed = AppendPart(ref pending, part, end);
                if (completed.Length > 0)
                {
                    yield return completed;
                }
            }
        }

        if (pending.Length > 0)
        {
            yield return pending;
        }
    }

    /// <summary>Extends the pending extent by a part, or replaces it if the part does not continue it.</summary>
    /// <param name="end">The offset at which the part is cut off.</param>
    /// <returns>The extent that was replaced, or an empty extent if none was.</returns>
    private static VolumeExtent AppendPart(ref VolumeExtent pending, Part part, long end)
    {
        // The part is clipped to start after the pending extent, so a block that is already covered keeps its status.
        long pendingEnd = pending.Offset + pending.Length;
        long from = Math.Max(part.Start, pendingEnd);
        long to = Math.Min(part.End, end);
        if (from >= to)
        {
            return default;
        }

        bool continuesPending = from == pendingEnd && part.IsData == pending.IsData;
        if (continuesPending)
        {
            pending = pending with { Length = to - pending.Offset };
            return default;
        }

        VolumeExtent completed = pending;
        pending = new VolumeExtent(from, to - from, part.IsData);
        return completed;
    }

    /// <summary>
    /// Extends data to whole blocks. A hole is reduced to whole blocks, and the blocks that it covers only in part
    /// become data.
    /// </summary>
    private static Part[] AlignToBlocks(VolumeExtent extent)
    {
        long start = extent.Offset;
        long end = extent.Offset + extent.Length;
        if (extent.IsData)
        {
            return [new Part(RoundDown(start), RoundUp(end), IsData: true)];
        }

        return
        [
            new Part(RoundDown(start), RoundUp(start), IsData: true),
            new Part(RoundUp(start), RoundDown(end), IsData: false),
            new Part(RoundDown(end), RoundUp(end), IsData: true),
        ];
    }

    private static long RoundDown(long offset) => offset & -Volume.SectorBytes;

    private static long RoundUp(long offset) => RoundDown(offset + Volume.SectorBytes - 1);

    /// <summary>A run of whole blocks. It is empty unless its end is after its start.</summary>
    private readonly record struct Part(long Start, long End, bool IsData);
}

using Cairn.Nbd.Protocol;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>Answers block status queries with consecutive extents that start at an offset and have no gaps.</summary>
internal static class BlockStatusQuery
{
    private const uint Allocated = 0;
    private const uint Unallocated = ReplyEncoder.Hole | ReplyEncoder.Zero;
    private const uint Clean = 0;

    /// <summary>Finds the allocated and unallocated extents of a range.</summary>
    /// <param name="maxExtents">
    /// The maximum number of extents to return. A client that needs more sends another query.
    /// </param>
    public static async Task<IReadOnlyList<BlockStatusExtent>> GetAllocationExtentsAsync(
        Volume volume,
        long offset,
        long length,
        int maxExtents
    )
    {
        List<BlockStatusExtent> extents = [];
        await foreach (VolumeExtent extent in volume.MapAsync(offset, length).ConfigureAwait(false))
        {
            uint status = extent.IsData ? Allocated : Unallocated;
            extents.Add(new BlockStatusExtent((uint)extent.Length, status));
            if (extents.Count == maxExtents)
            {
                break;
            }
        }

        return extents;
    }

    /// <summary>
    /// Divides a range into consecutive extents that are dirty or clean, depending on whether they have changed since a
    /// snapshot.
    /// </summary>
    /// <inheritdoc cref="GetAllocationExtentsAsync"/>
    public static async Task<IReadOnlyList<BlockStatusExtent>> GetDirtyExtentsAsync(
        Volume volume,
        long sinceSnapshot,
        long offset,
        long length,
        int maxExtents
    )
    {
        List<BlockStatusExtent> extents = [];
        long coveredEnd = offset;
        await foreach (
            VolumeExtent change in volume.MapChangesAsync(sinceSnapshot, offset, length).ConfigureAwait(false)
        )
        {
            // The gap before a change is clean. The change is dirty, whether it is new data or has become zeros.
            coveredEnd = CoverUpTo(extents, coveredEnd, end: change.Offset, Clean);
            coveredEnd = CoverUpTo(extents, coveredEnd, end: change.Offset + change.Length, ReplyEncoder.Dirty);
            if (extents.Count >= maxExtents)
            {
                break;
            }
        }

        // If the limit was not reached, all changes have been seen, so the rest of the range is clean.
        if (extents.Count < maxExtents)
        {
            CoverUpTo(extents, coveredEnd, end: offset + length, Clean);
        }

        // A change can add two extents, so the last one may have exceeded the limit.
        return extents.Count > maxExtents ? extents[..maxExtents] : extents;
    }

    /// <summary>Extends the extents, which stop at <paramref name="coveredEnd"/>, with the given status.</summary>
    /// <returns>The offset at which the extents now stop.</returns>
    private static long CoverUpTo(List<BlockStatusExtent> extents, long coveredEnd, long end, uint status)
    {
        if (end <= coveredEnd)
        {
            return coveredEnd;
        }

        AppendOrMerge(extents, (uint)(end - coveredEnd), status);
        return end;
    }

    /// <summary>Appends an extent, or lengthens the last one if it has the same status.</summary>
    private static void AppendOrMerge(List<BlockStatusExtent> extents, uint length, uint status)
    {
        if (extents.Count > 0 && extents[^1].Status == status)
        {
            extents[^1] = new BlockStatusExtent(extents[^1].Length + length, status);
        }
        else
        {
            extents.Add(new BlockStatusExtent(length, status));
        }
    }
}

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
    /// <param name="max">The maximum number of extents to return. A client that needs more sends another query.</param>
    public static async Task<IReadOnlyList<BlockStatusExtent>> GetAllocationExtentsAsync(
        Volume volume,
        long offset,
        long length,
        int max
    )
    {
        List<BlockStatusExtent> extents = [];
        await foreach (VolumeExtent extent in volume.MapAsync(offset, length).ConfigureAwait(false))
        {
            uint status = extent.IsData ? Allocated : Unallocated;
            extents.Add(new BlockStatusExtent((uint)extent.Length, status));
            if (extents.Count == max)
            {
                break;
            }
        }

        return extents;
    }

    /// <summary>Finds the extents that have changed since a snapshot.</summary>
    /// <inheritdoc cref="GetAllocationExtentsAsync"/>
    public static async Task<IReadOnlyList<BlockStatusExtent>> GetDirtyExtentsAsync(
        Volume volume,
        long since,
        long offset,
        long length,
        int max
    )
    {
        List<BlockStatusExtent> extents = [];
        long coveredEnd = offset;
        await foreach (VolumeExtent change in volume.MapChangesAsync(since, offset, length).ConfigureAwait(false))
        {
            // Both new data and data that has become zeros count as dirty.
            CoverUpTo(change.Offset, Clean);
            CoverUpTo(change.Offset + change.Length, ReplyEncoder.Dirty);
            if (extents.Count >= max)
            {
                break;
            }
        }

        // If the limit was not reached, all changes have been seen, so the rest of the range is clean.
        if (extents.Count < max)
        {
            CoverUpTo(offset + length, Clean);
        }

        return extents.Count > max ? extents[..max] : extents;

        void CoverUpTo(long end, uint status)
        {
            if (end > coveredEnd)
            {
                AppendOrMerge(extents, (uint)(end - coveredEnd), status);
                coveredEnd = end;
            }
        }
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

using Cairn.Nbd.Protocol;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>Answers block status queries with consecutive extents that start at an offset and have no gaps.</summary>
internal static class BlockStatusQuery
{
    /// <summary>Finds the allocated and unallocated extents of a range.</summary>
    /// <param name="max">The maximum number of extents to return. A client that needs more sends another query.</param>
    public static async Task<IReadOnlyList<(uint Length, uint Status)>> GetAllocationExtentsAsync(
        Volume volume,
        long offset,
        long length,
        int max
    )
    {
        List<(uint Length, uint Status)> extents = [];
        await foreach (VolumeExtent extent in volume.MapAsync(offset, length).ConfigureAwait(false))
        {
            extents.Add(((uint)extent.Length, extent.IsData ? 0 : ReplyEncoder.Hole | ReplyEncoder.Zero));
            if (extents.Count == max)
            {
                break;
            }
        }

        return extents;
    }

    /// <summary>Finds the extents that have changed since a snapshot.</summary>
    /// <inheritdoc cref="GetAllocationExtentsAsync"/>
    public static async Task<IReadOnlyList<(uint Length, uint Status)>> GetDirtyExtentsAsync(
        Volume volume,
        long since,
        long offset,
        long length,
        int max
    )
    {
        List<(uint Length, uint Status)> extents = [];
        long at = offset;
        await foreach (VolumeExtent extent in volume.MapChangesAsync(since, offset, length).ConfigureAwait(false))
        {
            Add(extent.Offset, 0);
            Add(extent.Offset + extent.Length, ReplyEncoder.Dirty);
            if (extents.Count >= max)
            {
                break;
            }
        }

        Add(extents.Count < max ? offset + length : at, 0);
        return extents.Count > max ? extents[..max] : extents;

        void Add(long end, uint status)
        {
            if (end > at && extents.Count > 0 && extents[^1].Status == status)
            {
                // Both new data and data that has become zeros count as dirty.
                extents[^1] = (extents[^1].Length + (uint)(end - at), status);
            }
            else if (end > at)
            {
                extents.Add(((uint)(end - at), status));
            }

            at = Math.Max(at, end);
        }
    }
}

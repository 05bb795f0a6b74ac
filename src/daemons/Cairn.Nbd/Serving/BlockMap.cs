using Cairn.Nbd.Protocol;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>Answers block status queries, as consecutive extents from an offset on, without gaps.</summary>
internal static class BlockMap
{
    /// <summary>Finds where the volume holds data.</summary>
    /// <param name="max">The most extents to return. A client that wants more asks again from there.</param>
    public static async Task<IReadOnlyList<(uint Length, uint Status)>> FindDataAsync(Volume volume, long offset, long length, int max)
    {
        List<(uint Length, uint Status)> extents = [];
        await foreach (VolumeExtent extent in volume.MapAsync(offset, length).ConfigureAwait(false))
        {
            extents.Add(((uint)extent.Length, extent.IsData ? 0 : ReplyHeads.Hole | ReplyHeads.Zero));
            if (extents.Count == max)
            {
                break;
            }
        }

        return extents;
    }

    /// <summary>What changed since a snapshot.</summary>
    /// <inheritdoc cref="FindDataAsync"/>
    public static async Task<IReadOnlyList<(uint Length, uint Status)>> FindChangesAsync(
        Volume volume, long since, long offset, long length, int max)
    {
        List<(uint Length, uint Status)> extents = [];
        long at = offset;
        await foreach (VolumeExtent extent in volume.MapChangesAsync(since, offset, length).ConfigureAwait(false))
        {
            Add(extent.Offset, 0);
            Add(extent.Offset + extent.Length, ReplyHeads.Dirty);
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
                extents[^1] = (extents[^1].Length + (uint)(end - at), status); // Data, and zeroes that were data: both changed.
            }
            else if (end > at)
            {
                extents.Add(((uint)(end - at), status));
            }

            at = Math.Max(at, end);
        }
    }
}

using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>Selects the data of a chunk that is within a range. All offsets are relative to the chunk.</summary>
internal static class ChunkSlicer
{
    /// <summary>
    /// Returns the extents that overlap a range, which are none if there is no chunk. The first and the last may reach
    /// beyond the range. The span is invalid once the chunk changes.
    /// </summary>
    public static ReadOnlySpan<Extent> FindOverlapping(Chunk? chunk, int from, int to)
    {
        if (chunk is null)
        {
            return [];
        }

        ReadOnlySpan<Extent> extents = chunk.Extents;
        int first = chunk.SeekExtent(from);
        int end = first;
        while (end < extents.Length && extents[end].Offset < to)
        {
            end++;
        }

        return extents[first..end];
    }

    /// <summary>Returns the part of an extent that is within a range, which it must overlap.</summary>
    public static Extent Clip(in Extent extent, int from, int to) =>
        extent.Slice(Math.Max(extent.Offset, from), Math.Min(extent.End, to));
}

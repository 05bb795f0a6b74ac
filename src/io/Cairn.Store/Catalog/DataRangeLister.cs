using Cairn.Objects;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>
/// Lists the ranges in which an object has data, from its extents. The caller holds the store's lock.
/// </summary>
internal static class DataRangeLister
{
    public static IReadOnlyList<StoredRange> List(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        ulong end = length < onode.Size - Math.Min(offset, onode.Size) ? offset + length : onode.Size;
        List<StoredRange> found = [];
        if (offset >= end)
        {
            return found;
        }

        uint first = (uint)(offset / ExtentLayout.ChunkBytes);
        uint last = (uint)((end - 1) / ExtentLayout.ChunkBytes);
        IEnumerable<uint> numbers =
            onode.NewerSnapshot == 0
                ? onode.EnumerateChunks(first, last)
                : Enumerable.Range((int)first, (int)(last - first + 1)).Select(static n => (uint)n);
        foreach (uint number in numbers)
        {
            ulong from = Math.Max(offset, (ulong)number * ExtentLayout.ChunkBytes);
            AddChunkRanges(found, catalog.ResolveChunk(onode, from, end), offset, end);
        }

        return found;
    }

    /// <summary>
    /// Lists the ranges that a clone owns. These are the only ranges in which it can differ from the next newer clone
    /// or the head.
    /// </summary>
    public static IReadOnlyList<StoredRange> ListCloneOwnedRanges(StoreCatalog catalog, Onode clone)
    {
        List<StoredRange> found = [];
        foreach (uint number in clone.EnumerateChunks())
        {
            AddChunkRanges(found, catalog.FindChunk(clone, number), 0, clone.Size);
        }

        return found;
    }

    private static void AddChunkRanges(List<StoredRange> found, Chunk? chunk, ulong offset, ulong end)
    {
        if (chunk is null)
        {
            return;
        }

        ulong start = (ulong)chunk.Id.Number * ExtentLayout.ChunkBytes;
        foreach (
            ref readonly Extent extent in chunk.Extents[chunk.SeekExtent((int)(Math.Max(offset, start) - start))..]
        )
        {
            ulong from = Math.Max(offset, start + (ulong)extent.Offset);
            if (from >= end)
            {
                break;
            }

            StoredRange.Append(found, from, Math.Min(end, start + (ulong)extent.End));
        }
    }
}

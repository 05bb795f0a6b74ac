using Cairn.Objects;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>
/// Lists the ranges in which an object has data, from its extents. The caller holds the store's lock.
/// </summary>
internal static class DataRangeLister
{
    /// <summary>
    /// Lists the parts of a byte range in which an object has data. The range is cut off at the end of the object.
    /// </summary>
    public static IReadOnlyList<StoredRange> List(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        // The lengths are compared first, because offset + length could overflow.
        ulong bytesAfterOffset = onode.GetBytesAfter(offset);
        ulong end = length < bytesAfterOffset ? offset + length : onode.Size;
        List<StoredRange> found = [];
        if (offset >= end)
        {
            return found;
        }

        // An object is divided into fixed-size chunks. The candidates are those in which it may have data.
        uint firstChunk = (uint)(offset / ExtentLayout.ChunkBytes);
        uint lastChunk = (uint)((end - 1) / ExtentLayout.ChunkBytes);
        foreach (uint chunkNumber in EnumerateCandidateChunks(onode, firstChunk, lastChunk))
        {
            ulong from = Math.Max(offset, (ulong)chunkNumber * ExtentLayout.ChunkBytes);
            Chunk? chunk = catalog.ResolveChunk(onode, from, end);
            AddChunkRanges(found, chunk, offset, end);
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

    /// <summary>Enumerates the chunks within the inclusive bounds in which the object may have data.</summary>
    private static IEnumerable<uint> EnumerateCandidateChunks(Onode onode, uint first, uint last)
    {
        if (onode.NewerSnapshot == 0)
        {
            return onode.EnumerateChunks(first, last);
        }

        // A clone's onode lists only the chunks that it owns, but it may share any other chunk with a newer version.
        int count = (int)(last - first + 1);
        return Enumerable.Range((int)first, count).Select(static number => (uint)number);
    }

    /// <summary>Appends the ranges of a chunk's extents that are between two offsets of the object.</summary>
    private static void AddChunkRanges(List<StoredRange> found, Chunk? chunk, ulong offset, ulong end)
    {
        if (chunk is null)
        {
            return;
        }

        // Extents have offsets relative to their chunk, while the ranges have offsets in the object.
        ulong chunkStart = (ulong)chunk.Id.Number * ExtentLayout.ChunkBytes;
        int offsetInChunk = (int)(Math.Max(offset, chunkStart) - chunkStart);
        int firstExtent = chunk.SeekExtent(offsetInChunk);
        foreach (ref readonly Extent extent in chunk.Extents[firstExtent..])
        {
            ulong from = Math.Max(offset, chunkStart + (ulong)extent.Offset);
            if (from >= end)
            {
                break;
            }

            ulong to = Math.Min(end, chunkStart + (ulong)extent.End);
            StoredRange.Append(found, from, to);
        }
    }
}

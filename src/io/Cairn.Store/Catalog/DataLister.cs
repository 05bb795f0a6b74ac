using Cairn.Objects;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>Lists the ranges in which an object has data, from its extents. The caller holds the store's lock.</summary>
internal static class DataLister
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
        if (onode.Newer != 0)
        {
            for (uint number = first; number <= last; number++)
            {
                if (catalog.ShowChunk(onode, number) is { } chunk)
                {
                    Add(found, chunk, offset, end);
                }
            }

            return found;
        }

        if (first == 0)
        {
            Add(found, onode.First, offset, end);
        }

        foreach (uint number in onode.Further.Between(Math.Max(first, 1), last))
        {
            Add(found, catalog.FindChunk(onode, number)!, offset, end);
        }

        return found;
    }

    /// <summary>The ranges that an older state owns. Only there may it differ from the next newer state.</summary>
    public static IReadOnlyList<StoredRange> ListOwn(StoreCatalog catalog, Onode kept)
    {
        List<StoredRange> found = [];
        Add(found, kept.First, 0, kept.Size);
        foreach (uint number in kept.Further.All())
        {
            Add(found, catalog.FindChunk(kept, number)!, 0, kept.Size);
        }

        return found;
    }

    private static void Add(List<StoredRange> found, Chunk chunk, ulong offset, ulong end)
    {
        ulong start = (ulong)chunk.Number * ExtentLayout.ChunkBytes;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            ulong from = Math.Max(offset, start + (ulong)extent.Offset);
            ulong to = Math.Min(end, start + (ulong)extent.End);
            if (from < to)
            {
                StoredRange.Append(found, from, to);
            }
        }
    }
}

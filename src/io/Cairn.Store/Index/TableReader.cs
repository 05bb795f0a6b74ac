using System.Buffers.Binary;

namespace Cairn.Store.Index;

/// <summary>
/// Searches tables. Filters and inner nodes are cached. Leaves are not: a lookup wants one of their records, which is
/// cached instead. A method that returns false may have been stopped by a page that is missing from the
/// <see cref="PageSet"/>.
/// </summary>
/// <param name="cache">The cache, or null for a reader that runs without the store's lock.</param>
internal readonly struct TableReader(PageSet pages, IndexCache? cache)
{
    /// <summary>The value in an inner node: the child's first page (u16) and the number of its pages (u16).</summary>
    public const int LinkBytes = 4;

    /// <summary>The first byte of the cache key of a page. No record has a key that starts with it.</summary>
    private const byte CacheKeyPrefix = 0xff;

    public PageSet Pages => pages;

    /// <returns>False if the page of the filter is missing.</returns>
    public bool TryCheckFilter(IndexTable table, uint hash, out bool mayContain)
    {
        int page = table.LeafPages + BloomFilter.GetPage(hash, table.FilterPages);
        bool isRead = TryGetCached(table, page, count: 1, out ReadOnlySpan<byte> filter);
        mayContain = isRead && BloomFilter.MayContain(filter, hash);
        return isRead;
    }

    /// <summary>Gets the payload of the only leaf that may contain the key.</summary>
    public bool TryReadLeaf(IndexTable table, ReadOnlySpan<byte> key, out ReadOnlySpan<byte> payload)
    {
        if (!TryFindLeaf(table, key, out int page, out int count))
        {
            payload = default;
            return false;
        }

        return pages.TryGet(table, page, count, out payload);
    }

    /// <summary>
    /// Descends from the root to the only leaf that may contain the key, and gets its first page and its size.
    /// </summary>
    /// <returns>False if the page of an inner node is missing.</returns>
    public bool TryFindLeaf(IndexTable table, ReadOnlySpan<byte> key, out int page, out int pageCount)
    {
        // The leaves come first in the table and the root last, so a page at or after LeafPages is an inner node.
        page = table.RootPage;
        pageCount = table.Pages - table.RootPage;
        while (page >= table.LeafPages)
        {
            if (!TryGetCached(table, page, pageCount, out ReadOnlySpan<byte> payload))
            {
                return false;
            }

            // The key belongs to the last child whose separator is not above it. Seek finds the first that is not below
            // it.
            var node = new IndexBlock(payload);
            int at = node.Seek(key, out bool isExact);
            int child = isExact ? at : Math.Max(at - 1, 0);
            ReadLink(node, child, out page, out pageCount);
        }

        return true;
    }

    /// <summary>
    /// Returns the lowest key of a leaf that is at most this many leaves before the end. The table must start before
    /// it.
    /// </summary>
    public byte[] FindWindowStart(IndexTable table, ReadOnlySpan<byte> end, int leaves)
    {
        byte[] start = table.First;
        int page = table.RootPage;
        int count = table.Pages - table.RootPage;
        while (page >= table.LeafPages && TryGetCached(table, page, count, out ReadOnlySpan<byte> payload))
        {
            // The search descends into the last child that starts before the end.
            var node = new IndexBlock(payload);
            int lastChild = Math.Max(node.Seek(end, out _) - 1, 0);
            ReadLink(node, lastChild, out page, out count);

            // Each level replaces the result, so the one that remains is from the node whose children are leaves.
            int firstChild = Math.Max(lastChild - leaves + 1, 0);
            node.Read(firstChild, out ReadOnlySpan<byte> suffix, out _);
            start = [.. node.Prefix, .. suffix];
        }

        return start;
    }

    /// <summary>Reads the first page and the number of pages of an inner node's child.</summary>
    private static void ReadLink(in IndexBlock node, int child, out int page, out int count)
    {
        node.Read(child, out _, out ReadOnlySpan<byte> link);
        page = BinaryPrimitives.ReadUInt16LittleEndian(link);
        count = BinaryPrimitives.ReadUInt16LittleEndian(link[sizeof(ushort)..]);
    }

    /// <summary>Gets the payload of a block from the cache, or else from the page set, and then caches it.</summary>
    private bool TryGetCached(IndexTable table, int page, int count, out ReadOnlySpan<byte> payload)
    {
        Span<byte> key = stackalloc byte[1 + sizeof(ulong) + sizeof(ushort)];
        key[0] = CacheKeyPrefix;
        BinaryPrimitives.WriteUInt64LittleEndian(key[1..], table.Id);
        BinaryPrimitives.WriteUInt16LittleEndian(key[(1 + sizeof(ulong))..], (ushort)page);

        if (cache is not null && cache.TryGet(key, out payload))
        {
            return true;
        }

        if (!pages.TryGet(table, page, count, out payload))
        {
            return false;
        }

        cache?.Put(key, payload);
        return true;
    }
}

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

    /// <summary>No record has a key that starts with this.</summary>
    private const byte CacheKeyPrefix = 0xff;

    public PageSet Pages => pages;

    public bool TryCheckFilter(IndexTable table, uint hash, out bool mayContain)
    {
        bool isRead = TryGetCached(
            table,
            table.LeafPages + BloomFilter.GetPage(hash, table.FilterPages),
            1,
            out ReadOnlySpan<byte> filter
        );
        mayContain = isRead && BloomFilter.MayContain(filter, hash);
        return isRead;
    }

    /// <summary>Finds the only leaf that may contain the key.</summary>
    public bool TryFindLeaf(IndexTable table, ReadOnlySpan<byte> key, out int page, out int count)
    {
        for ((page, count) = (table.RootPage, table.Pages - table.RootPage); page >= table.LeafPages; )
        {
            if (!TryGetCached(table, page, count, out ReadOnlySpan<byte> payload))
            {
                return false;
            }

            var node = new IndexBlock(payload);
            int at = node.Seek(key, out bool isExact);
            node.Read(isExact ? at : Math.Max(at - 1, 0), out _, out ReadOnlySpan<byte> link);
            (page, count) = (
                BinaryPrimitives.ReadUInt16LittleEndian(link),
                BinaryPrimitives.ReadUInt16LittleEndian(link[2..])
            );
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
        for (
            (int page, int count) = (table.RootPage, table.Pages - table.RootPage);
            page >= table.LeafPages && TryGetCached(table, page, count, out ReadOnlySpan<byte> payload);

        )
        {
            var node = new IndexBlock(payload);
            int at = Math.Max(node.Seek(end, out _) - 1, 0);
            node.Read(at, out _, out ReadOnlySpan<byte> link);
            (page, count) = (
                BinaryPrimitives.ReadUInt16LittleEndian(link),
                BinaryPrimitives.ReadUInt16LittleEndian(link[2..])
            );
            node.Read(Math.Max(at - leaves + 1, 0), out ReadOnlySpan<byte> suffix, out _);
            start = [.. node.Prefix, .. suffix];
        }

        return start;
    }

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

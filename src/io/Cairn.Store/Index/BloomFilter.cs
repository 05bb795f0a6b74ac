using Cairn.Common;

namespace Cairn.Store.Index;

/// <summary>
/// The Bloom filter of a table, with about 1% false positives. All bits of a key are in one CPU cache line of one page,
/// so a lookup needs only that page.
/// </summary>
/// <remarks>Source: Putze, Sanders and Singler, Cache-, Hash- and Space-Efficient Bloom Filters (2007).</remarks>
internal static class BloomFilter
{
    public const int PageBytes = BlockFrame.PayloadBytes / LineBytes * LineBytes;

    private const int LineBytes = 64;
    private const int BitsPerKey = 10;
    private const int Probes = 6;

    public static uint Hash(ReadOnlySpan<byte> key) => Crc32C.Compute(key);

    public static int GetPageCount(int keys) => ((keys * BitsPerKey / 8) + PageBytes) / PageBytes;

    public static int GetPage(uint hash, int pages) => (int)((Mix(hash) >> 32) * (ulong)pages >> 32);

    public static void Add(Span<byte> page, uint hash)
    {
        Span<byte> line = page.Slice(GetLineOffset(hash, out ulong bits), LineBytes);
        for (int i = 0; i < Probes; i++, bits >>= 9)
        {
            line[(int)(bits >> 3) & (LineBytes - 1)] |= (byte)(1 << (int)(bits & 7));
        }
    }

    public static bool MayContain(ReadOnlySpan<byte> page, uint hash)
    {
        ReadOnlySpan<byte> line = page.Slice(GetLineOffset(hash, out ulong bits), LineBytes);
        int missing = 0;
        for (int i = 0; i < Probes; i++, bits >>= 9)
        {
            missing |= ~line[(int)(bits >> 3) & (LineBytes - 1)] & (1 << (int)(bits & 7));
        }

        return missing == 0;
    }

    /// <summary>
    /// The splitmix64 finalizer. A CRC alone is linear, so the bits of similar keys would be correlated.
    /// </summary>
    public static ulong Mix(ulong x)
    {
        x += 0x9e3779b97f4a7c15;
        x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9;
        x = (x ^ (x >> 27)) * 0x94d049bb133111eb;
        return x ^ (x >> 31);
    }

    private static int GetLineOffset(uint hash, out ulong bits)
    {
        ulong mixed = Mix(hash);
        bits = Mix(mixed);
        return (int)((uint)mixed % (PageBytes / LineBytes)) * LineBytes;
    }
}

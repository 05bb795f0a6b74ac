using Cairn.Common;

namespace Cairn.Store.Index;

/// <summary>
/// The Bloom filter of a table, with about 1% false positives. All bits of a key are in one CPU cache line of one page,
/// so a lookup needs only that page.
/// </summary>
/// <remarks>Source: Putze, Sanders and Singler, Cache-, Hash- and Space-Efficient Bloom Filters (2007).</remarks>
internal static class BloomFilter
{
    /// <summary>The size of the filter in one page, which is a whole number of lines.</summary>
    public const int PageBytes = BlockFrame.PayloadBytes / LineBytes * LineBytes;

    private const int LineBytes = 64;
    private const int BitsPerKey = 10;
    private const int Probes = 6;

    /// <summary>
    /// The number of hash bits that select one bit of a line: three for the bit, and six for its byte.
    /// </summary>
    private const int BitsPerProbe = 9;

    public static uint Hash(ReadOnlySpan<byte> key) => Crc32C.Compute(key);

    public static int GetPageCount(int keys) => ((keys * BitsPerKey / 8) + PageBytes) / PageBytes;

    /// <summary>Returns the page of a filter that has the bits of a key.</summary>
    public static int GetPage(uint hash, int pages)
    {
        // The product scales a 32-bit number to the number of pages without a division.
        ulong highHalf = Mix(hash) >> 32;
        return (int)((highHalf * (ulong)pages) >> 32);
    }

    public static void Add(Span<byte> page, uint hash)
    {
        Span<byte> line = page.Slice(GetLineOffset(hash, out ulong bits), LineBytes);
        for (int i = 0; i < Probes; i++)
        {
            line[GetByteIndex(bits)] |= (byte)GetBitMask(bits);
            bits >>= BitsPerProbe;
        }
    }

    public static bool MayContain(ReadOnlySpan<byte> page, uint hash)
    {
        ReadOnlySpan<byte> line = page.Slice(GetLineOffset(hash, out ulong bits), LineBytes);
        int missing = 0;
        for (int i = 0; i < Probes; i++)
        {
            missing |= ~line[GetByteIndex(bits)] & GetBitMask(bits);
            bits >>= BitsPerProbe;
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

    /// <summary>Returns the offset of a key's line in its page.</summary>
    /// <param name="hash">The hash of the key.</param>
    /// <param name="bits">The hash bits from which the probes are taken, starting with the lowest.</param>
    private static int GetLineOffset(uint hash, out ulong bits)
    {
        ulong mixed = Mix(hash);
        bits = Mix(mixed);

        int line = (int)((uint)mixed % (PageBytes / LineBytes));
        return line * LineBytes;
    }

    private static int GetByteIndex(ulong bits) => (int)(bits >> 3) & (LineBytes - 1);

    private static int GetBitMask(ulong bits) => 1 << (int)(bits & 7);
}

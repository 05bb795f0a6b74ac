namespace Cairn.Objects;

/// <summary>
/// Compares strings by their UTF-8 bytes, which gives omap keys and listings the same order in every programming
/// language.
/// </summary>
/// <remarks>
/// UTF-16 ordinal order differs only when a surrogate is compared with a code unit above the surrogate range, so the
/// two ranges are swapped. An unpaired surrogate is a byte of a binary key (see <see cref="OmapKeyEncoding"/>).
/// </remarks>
public sealed class Utf8Order : IComparer<string>
{
    public static Utf8Order Instance { get; } = new();

    /// <summary>Compares two strings as their UTF-8 bytes would compare, usually without encoding them.</summary>
    public int Compare(string? x, string? y)
    {
        ReadOnlySpan<char> left = x;
        ReadOnlySpan<char> right = y;
        int prefixLength = left.CommonPrefixLength(right);
        if (prefixLength == left.Length || prefixLength == right.Length)
        {
            return left.Length.CompareTo(right.Length);
        }

        if (DiffersAtRawByte(left, right, prefixLength))
        {
            // A binary key represents each byte that is invalid in UTF-8 as an unpaired surrogate. The strings first
            // differ at one of those, so the rest must be compared as bytes.
            byte[] leftBytes = OmapKeyEncoding.GetBytes(left[prefixLength..]);
            byte[] rightBytes = OmapKeyEncoding.GetBytes(right[prefixLength..]);
            return leftBytes.AsSpan().SequenceCompareTo(rightBytes);
        }

        // The first different code unit decides, ranked so that surrogate pairs sort last, as they do in UTF-8.
        return GetRank(left[prefixLength]).CompareTo(GetRank(right[prefixLength]));
    }

    /// <summary>
    /// Whether either string has a raw byte at the index of their first difference. A binary omap key represents each
    /// raw byte as an unpaired low surrogate.
    /// </summary>
    private static bool DiffersAtRawByte(ReadOnlySpan<char> left, ReadOnlySpan<char> right, int index)
    {
        bool hasLowSurrogate = char.IsLowSurrogate(left[index]) || char.IsLowSurrogate(right[index]);
        bool followsHighSurrogate = index > 0 && char.IsHighSurrogate(left[index - 1]);
        return hasLowSurrogate && !followsHighSurrogate;
    }

    /// <summary>Returns a code unit's rank in UTF-8 order, in which the surrogates come after all others.</summary>
    private static int GetRank(char c)
    {
        const int SurrogateCount = 0x800;
        const int CountAboveSurrogates = 0x2000;

        if (c >= '\uE000')
        {
            return c - SurrogateCount;
        }

        return c >= '\uD800' ? c + CountAboveSurrogates : c;
    }
}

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

    public int Compare(string? x, string? y)
    {
        ReadOnlySpan<char> left = x;
        ReadOnlySpan<char> right = y;
        int common = left.CommonPrefixLength(right);
        if (common == left.Length || common == right.Length)
        {
            return left.Length.CompareTo(right.Length);
        }

        bool hasLowSurrogate = char.IsLowSurrogate(left[common]) || char.IsLowSurrogate(right[common]);
        bool followsHighSurrogate = common > 0 && char.IsHighSurrogate(left[common - 1]);
        if (hasLowSurrogate && !followsHighSurrogate)
        {
            // The first difference is a raw byte of a binary key, so the rest must be compared as bytes.
            byte[] leftBytes = OmapKeyEncoding.GetBytes(left[common..]);
            byte[] rightBytes = OmapKeyEncoding.GetBytes(right[common..]);
            return leftBytes.AsSpan().SequenceCompareTo(rightBytes);
        }

        return GetRank(left[common]).CompareTo(GetRank(right[common]));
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

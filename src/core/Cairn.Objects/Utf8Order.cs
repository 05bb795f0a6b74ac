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
        ReadOnlySpan<char> a = x,
            b = y;
        int common = a.CommonPrefixLength(b);
        return common == a.Length || common == b.Length ? a.Length.CompareTo(b.Length)
            : (char.IsLowSurrogate(a[common]) || char.IsLowSurrogate(b[common]))
            && (common == 0 || !char.IsHighSurrogate(a[common - 1]))
                ? OmapKeyEncoding
                    .GetBytes(a[common..])
                    .AsSpan()
                    .SequenceCompareTo(OmapKeyEncoding.GetBytes(b[common..]))
            : GetRank(a[common]).CompareTo(GetRank(b[common]));
    }

    private static int GetRank(char c) =>
        c >= '\uE000' ? c - 0x800
        : c >= '\uD800' ? c + 0x2000
        : c;
}

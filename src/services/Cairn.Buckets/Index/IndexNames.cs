namespace Cairn.Buckets.Index;

/// <summary>
/// The kinds of entries. Each has its own range of omap keys, so that a listing never reads the others.
/// </summary>
internal enum Space
{
    /// <summary>The latest version of a key, unless that is a delete marker.</summary>
    Current = 'c',

    /// <summary>The latest version of a key, if that is a delete marker.</summary>
    Marker = 'm',

    Noncurrent = 'v',
    Upload = 'u',
    Part = 'p',
    Garbage = 'g',

    /// <summary>The keys whose versions have changed, while the bucket has followers.</summary>
    Change = 'd',

    /// <summary>The events that have not been delivered, by endpoint and then in the order of their commits.</summary>
    Event = 'e',
}

/// <summary>
/// The omap keys of a shard: a space, an object key, a NUL and a suffix. Without the space, that is a position.
/// </summary>
internal static class IndexNames
{
    /// <summary>The greatest code point.</summary>
    public const string Last = "\U0010FFFF";

    public static readonly Space[] AllSpaces = Enum.GetValues<Space>();

    public static string Format(Space space, string key, string suffix = "") => $"{(char)space}{key}\0{suffix}";

    public static string FormatPosition(string key, string suffix) => $"{key}\0{suffix}";

    /// <summary>Returns the object key of a position. A string without a NUL is returned as it is.</summary>
    public static string GetKey(string position)
    {
        int end = position.IndexOf('\0', StringComparison.Ordinal);
        return end < 0 ? position : position[..end];
    }

    /// <summary>Returns a position after all entries of a key, and before those of any later key.</summary>
    public static string After(string key) => $"{key}\0{Last}";

    /// <summary>
    /// Compares in the order of UTF-8 bytes, as S3 and omap do. In UTF-16, surrogates sort before U+E000.
    /// </summary>
    public static int Compare(string a, string b)
    {
        int common = a.AsSpan().CommonPrefixLength(b);
        if (common == a.Length || common == b.Length)
        {
            return a.Length - b.Length;
        }

        return GetRank(a[common]) - GetRank(b[common]);
    }

    public static string Max(string a, string b) => Compare(a, b) >= 0 ? a : b;

    /// <summary>Ranks surrogates above all other UTF-16 code units, like the code points that they encode.</summary>
    private static int GetRank(char c) => char.IsSurrogate(c) ? c + 0x10000 : c;
}

namespace Cairn.Objects;

/// <summary>A range of omap keys in <see cref="Utf8Order"/>, and the direction in which to list it.</summary>
/// <param name="From">The lowest key.</param>
/// <param name="To">The first key after the range, or null if it has no end.</param>
public readonly record struct OmapRange(string From, string? To, bool IsReverse = false)
{
    public bool IsEmpty => To is not null && Utf8Order.Instance.Compare(From, To) >= 0;

    public static OmapRange FromPrefix(string prefix, bool isReverse = false) =>
        new(prefix, OmapKeyEncoding.GetPrefixEnd(prefix), isReverse);

    public bool Contains(string key) =>
        Utf8Order.Instance.Compare(key, From) >= 0 && (To is null || Utf8Order.Instance.Compare(key, To) < 0);

    /// <summary>Returns what a listing has yet to cover after a key, or the entire range if that is null.</summary>
    public OmapRange After(string? key) =>
        key is null ? this
        : IsReverse
            ? To is null || Utf8Order.Instance.Compare(key, To) < 0 ? this with { To = key }
                : this
        : Utf8Order.Instance.Compare(key, From) >= 0 ? this with { From = key + '\0' }
        : this;
}

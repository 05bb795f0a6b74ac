namespace Cairn.Objects;

/// <summary>A range of omap keys in <see cref="Utf8Order"/>, and the direction in which to list it.</summary>
/// <param name="From">The lowest key.</param>
/// <param name="To">The first key after the range, or null if it has no end.</param>
public readonly record struct OmapRange(string From, string? To, bool IsReverse = false)
{
    public bool IsEmpty => To is not null && Utf8Order.Instance.Compare(From, To) >= 0;

    public static OmapRange FromPrefix(string prefix, bool isReverse = false) =>
        new(prefix, OmapKeyEncoding.GetPrefixEnd(prefix), isReverse);

    public bool Contains(string key) => IsAtOrAfterStart(key) && IsBeforeEnd(key);

    /// <summary>Returns what a listing has yet to cover after a key, or the entire range if that is null.</summary>
    public OmapRange After(string? key)
    {
        if (key is null)
        {
            return this;
        }

        if (IsReverse)
        {
            return IsBeforeEnd(key) ? this with { To = key } : this;
        }

        // The lowest key after this one is the same key with a zero byte appended.
        return IsAtOrAfterStart(key) ? this with { From = key + '\0' } : this;
    }

    private bool IsAtOrAfterStart(string key) => Utf8Order.Instance.Compare(key, From) >= 0;

    private bool IsBeforeEnd(string key) => To is null || Utf8Order.Instance.Compare(key, To) < 0;
}

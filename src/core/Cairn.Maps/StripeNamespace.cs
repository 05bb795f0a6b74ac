namespace Cairn.Maps;

/// <summary>
/// The companion namespace that stores all underlying objects of a striped object except the first, so that they do not appear in listings.
/// </summary>
public static class StripeNamespace
{
    private const string Suffix = ".stripes";

    public static string GetName(string ns) => ns + Suffix;

    public static bool BelongsTo(string stripes, ReadOnlySpan<char> ns) =>
        stripes.EndsWith(Suffix, StringComparison.Ordinal) && stripes.AsSpan(0, stripes.Length - Suffix.Length).SequenceEqual(ns);

    /// <summary>Returns the namespace that a stripes namespace belongs to. Any other namespace is returned unchanged.</summary>
    public static string GetParentNamespace(string ns) => ns.EndsWith(Suffix, StringComparison.Ordinal) ? ns[..^Suffix.Length] : ns;
}

namespace Cairn.Maps;

/// <summary>
/// The companion namespace that stores all underlying objects of a striped object except the first, so that they do not
/// appear in listings.
/// </summary>
public static class StripeNamespace
{
    private const string Suffix = ".stripes";

    /// <summary>The suffix of an intent namespace. It has the same length as <see cref="Suffix"/>.</summary>
    private const string IntentSuffix = ".~intent";

    public static string GetName(string ns) => ns + Suffix;

    /// <summary>
    /// Returns the namespace that records unfinished changes to the striped objects of this one. It has no snapshots.
    /// </summary>
    public static string GetIntentNamespace(string ns) => ns + IntentSuffix;

    /// <summary>The reverse of <see cref="GetIntentNamespace"/>. Returns null for any other namespace.</summary>
    public static string? FindIntentParent(string ns) =>
        ns.EndsWith(IntentSuffix, StringComparison.Ordinal) ? ns[..^IntentSuffix.Length] : null;

    /// <summary>Whether the first namespace is the stripes namespace or the intent namespace of the second.</summary>
    public static bool BelongsTo(string stripes, ReadOnlySpan<char> ns) =>
        stripes.AsSpan().StartsWith(ns, StringComparison.Ordinal)
        && stripes.AsSpan(ns.Length) is Suffix or IntentSuffix;

    /// <summary>
    /// Returns the namespace that a stripes namespace belongs to. Any other namespace is returned unchanged.
    /// </summary>
    public static string GetParentNamespace(string ns) =>
        ns.EndsWith(Suffix, StringComparison.Ordinal) ? ns[..^Suffix.Length] : ns;
}

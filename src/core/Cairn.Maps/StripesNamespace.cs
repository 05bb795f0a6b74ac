namespace Cairn.Maps;

/// <summary>
/// Where files that lie over several objects have all but their first: beside their namespace, so that no listing of files meets them.
/// </summary>
public static class StripesNamespace
{
    private const string Suffix = ".stripes";

    public static string Of(string ns) => ns + Suffix;

    public static bool IsOf(string stripes, ReadOnlySpan<char> ns) =>
        stripes.EndsWith(Suffix, StringComparison.Ordinal) && stripes.AsSpan(0, stripes.Length - Suffix.Length).SequenceEqual(ns);

    /// <summary>For a stripes namespace, the namespace of its files. Any other namespace is returned as it is.</summary>
    public static string OwnerOf(string ns) => ns.EndsWith(Suffix, StringComparison.Ordinal) ? ns[..^Suffix.Length] : ns;
}

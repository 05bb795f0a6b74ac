using System.Text.RegularExpressions;

namespace Cairn.Common;

/// <summary>
/// Hides the parts of URLs that can hold secrets. An option's value passes through it before it is shown or logged.
/// </summary>
public static partial class UrlSecrets
{
    /// <summary>
    /// Masks the user name and password of each URL, and the rest of the line from its query or fragment.
    /// </summary>
    public static string Mask(string text) =>
        text.Contains("://", StringComparison.Ordinal)
            ? QueryPattern().Replace(CredentialsPattern().Replace(text, "://***@"), "$1***")
            : text;

    [GeneratedRegex(@"://[^/\s]+@")]
    private static partial Regex CredentialsPattern();

    [GeneratedRegex(@"(://[^?#\s]*[?#]).+")]
    private static partial Regex QueryPattern();
}

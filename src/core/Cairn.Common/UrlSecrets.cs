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
    public static string Mask(string text)
    {
        if (!text.Contains("://", StringComparison.Ordinal))
        {
            return text;
        }

        string withoutCredentials = CredentialsPattern().Replace(text, "://***@");
        return QueryPattern().Replace(withoutCredentials, "$1***");
    }

    [GeneratedRegex(@"://[^/\s]+@")]
    private static partial Regex CredentialsPattern();

    [GeneratedRegex(@"(://[^?#\s]*[?#]).+")]
    private static partial Regex QueryPattern();
}

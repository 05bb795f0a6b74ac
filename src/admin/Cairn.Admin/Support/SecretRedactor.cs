using System.Text.RegularExpressions;

namespace Cairn.Admin.Support;

/// <summary>
/// Redacts anything that looks like a secret from a text. A bundle never reads key files, so this targets secrets that
/// were pasted elsewhere: into an option, a configuration comment or a URL.
/// </summary>
internal static partial class SecretRedactor
{
    private const string Placeholder = "(removed)";

    public static string Redact(string text)
    {
        text = KeyOrTokenRegex().Replace(text, Placeholder);
        text = NamedSecretRegex().Replace(text, "${name}" + Placeholder);
        return UrlCredentialsRegex().Replace(text, $"://{Placeholder}@");
    }

    // If a key's end marker is missing, everything after its start is redacted.
    [GeneratedRegex(
        @"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)|cairn1\.[A-Za-z0-9_-]{32,}",
        RegexOptions.Singleline
    )]
    private static partial Regex KeyOrTokenRegex();

    // This pattern matches "db_password = x" and "token: x", as well as "my_secret x" as it appears in tables and the
    // cluster log.
    [GeneratedRegex(
        @"(?<name>(?:(?<![a-z])(?:secret|password|passphrase|token)|_key)""?(?:[ \t]*[=:][ \t]*|[ \t]+)"
            + @"|\bkey[ \t]*=[ \t]*)[^\r\n]+",
        RegexOptions.IgnoreCase
    )]
    private static partial Regex NamedSecretRegex();

    [GeneratedRegex(@"://[^/\s]+@")]
    private static partial Regex UrlCredentialsRegex();
}

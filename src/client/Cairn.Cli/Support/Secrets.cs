using System.Text.RegularExpressions;

namespace Cairn.Cli.Support;

/// <summary>
/// Takes out of a text what looks like a secret. A bundle never reads key files, so this is for what people have pasted elsewhere: into an
/// option, a comment of the configuration, or a URL.
/// </summary>
internal static partial class Secrets
{
    private const string Mark = "(removed)";

    public static string Remove(string text) =>
        Login().Replace(NamedValue().Replace(PrivateKey().Replace(text, Mark), $"${{name}}{Mark}"), $"://{Mark}@");

    // A key whose end was cut off goes with all that follows it.
    [GeneratedRegex(@"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)", RegexOptions.Singleline)]
    private static partial Regex PrivateKey();

    // "db_password = x" and "token: x", and "my_secret  x" as tables and the cluster's log have it.
    [GeneratedRegex(
        @"(?<name>(?:(?<![a-z])(?:secret|password|passphrase|token)|_key)""?(?:[ \t]*[=:][ \t]*|[ \t]+)|\bkey[ \t]*=[ \t]*)[^\r\n]+",
        RegexOptions.IgnoreCase)]
    private static partial Regex NamedValue();

    [GeneratedRegex(@"://[^/\s]+@")]
    private static partial Regex Login();
}

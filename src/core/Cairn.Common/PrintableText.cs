using System.Globalization;

namespace Cairn.Common;

/// <summary>
/// Escapes untrusted text, such as object names, so that it cannot forge additional lines or control the terminal.
/// </summary>
public static class PrintableText
{
    /// <summary>Escapes control characters as <c>\x1b</c>, and bidirectional overrides as <c>\u202e</c>.</summary>
    public static string Sanitize(string text)
    {
        if (!text.Any(IsUnprintable))
        {
            return text;
        }

        return string.Concat(text.Select(static c => IsUnprintable(c) ? Escape(c) : c.ToString()));
    }

    /// <summary>Escapes the text and truncates it if it is too long.</summary>
    public static string Truncate(string text, int maxChars) =>
        text.Length <= maxChars ? Sanitize(text) : Sanitize(text[..maxChars]) + "...";

    /// <summary>
    /// Matches control characters, the Unicode line and paragraph separators, and bidirectional overrides.
    /// </summary>
    public static bool IsUnprintable(char c) =>
        char.IsControl(c) || c is (>= '\u2028' and <= '\u202e') or (>= '\u2066' and <= '\u2069');

    /// <summary>
    /// Escapes one character as <c>\xNN</c> or, if it is above U+00FF, as <c>\uNNNN</c>. The second form is also valid
    /// in JSON, whose encoder escapes control characters but not the other unprintable ones.
    /// </summary>
    public static string Escape(char c) =>
        c <= byte.MaxValue
            ? string.Create(CultureInfo.InvariantCulture, $"\\x{(int)c:x2}")
            : string.Create(CultureInfo.InvariantCulture, $"\\u{(int)c:x4}");
}

using System.Globalization;

namespace Cairn.Common;

/// <summary>
/// Escapes text that others chose, such as object names, so that one line can't look like two, or control the terminal.
/// </summary>
public static class PrintableText
{
    /// <summary>Writes control characters as <c>\x1b</c>, and those that change the text direction as <c>\u202e</c>.</summary>
    public static string Of(string text) => !text.Any(IsUnprintable)
        ? text
        : string.Concat(text.Select(static c => IsUnprintable(c) ? Escape(c) : c.ToString()));

    /// <summary>Escapes the text, and shortens it if it is too long.</summary>
    public static string Cut(string text, int charsMax) => text.Length <= charsMax ? Of(text) : Of(text[..charsMax]) + "...";

    /// <summary>Besides control characters, these are Unicode's separators of lines, and what makes text read backwards.</summary>
    public static bool IsUnprintable(char c) => char.IsControl(c) || c is (>= '\u2028' and <= '\u202e') or (>= '\u2066' and <= '\u2069');

    /// <summary>The second form is also JSON's, whose encoder has dealt with control characters but lets the others pass.</summary>
    public static string Escape(char c) => c <= byte.MaxValue
        ? string.Create(CultureInfo.InvariantCulture, $"\\x{(int)c:x2}")
        : string.Create(CultureInfo.InvariantCulture, $"\\u{(int)c:x4}");
}

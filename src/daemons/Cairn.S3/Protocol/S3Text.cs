using System.Buffers.Text;
using System.Globalization;
using System.IO.Enumeration;
using System.Text;
using System.Text.Unicode;

namespace Cairn.S3.Protocol;

/// <summary>
/// The textual formats of S3. Header values are kept as Latin-1, so that each character is one byte on the wire.
/// </summary>
internal static class S3Text
{
    public static void Require(
        [System.Diagnostics.CodeAnalysis.DoesNotReturnIf(false)] bool condition,
        S3Error error,
        string message
    )
    {
        if (!condition)
        {
            throw new S3Exception(error, message);
        }
    }

    /// <summary>
    /// Undoes percent-encoding. Unlike the framework's methods, it refuses what is not UTF-8 instead of replacing it.
    /// </summary>
    public static string Unescape(string text)
    {
        byte[] bytes = Encoding.Latin1.GetBytes(text);
        int length = 0;
        for (int i = 0; i < bytes.Length; i++, length++)
        {
            bytes[length] = bytes[i];
            if (
                bytes[i] == '%'
                && i + 2 < bytes.Length
                && char.IsAsciiHexDigit(text[i + 1])
                && char.IsAsciiHexDigit(text[i + 2])
            )
            {
                bytes[length] = byte.Parse(
                    text.AsSpan(i + 1, 2),
                    NumberStyles.AllowHexSpecifier,
                    CultureInfo.InvariantCulture
                );
                i += 2;
            }
        }

        Span<byte> decoded = bytes.AsSpan(0, length);
        Require(Utf8.IsValid(decoded) && !decoded.Contains((byte)0), InvalidURI, "Couldn't parse the specified URI.");
        return Encoding.UTF8.GetString(decoded);
    }

    public static string EscapePath(string path) =>
        Uri.EscapeDataString(path).Replace("%2F", "/", StringComparison.Ordinal);

    public static IEnumerable<(string Name, string Value)> ParseQuery(string query) =>
        query
            .Replace('+', ' ')
            .Split('&', StringSplitOptions.RemoveEmptyEntries)
            .Select(static pair => pair.Split('=', 2))
            .Select(static pair => (Unescape(pair[0]), pair is [_, var value] ? Unescape(value) : ""));

    /// <summary>Converts text from a query or a form to the value of a header.</summary>
    public static string ToHeaderValue(string text) => Encoding.Latin1.GetString(Encoding.UTF8.GetBytes(text));

    public static bool IsValidHeaderValue(string value) => !value.Any(static c => c is (< ' ' and not '\t') or '\x7f');

    public static byte[]? TryParseBase64(string? text) =>
        text is not null && Base64.IsValid(text) ? Convert.FromBase64String(text) : null;

    public static long? TryParseNumber(string? text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;

    /// <returns>Milliseconds since the Unix epoch.</returns>
    public static long? TryParseIsoTime(string? text) =>
        TryParseTime(text, "yyyy-MM-dd'T'HH:mm:ss.FFFFFFFK", "yyyyMMdd'T'HHmmss'Z'", "yyyy-MM-dd")
        ?? (text is { Length: > 28 } && text[19] == '.' && text[^1] == 'Z' ? TryParseIsoTime(text[..27] + "Z") : null);

    /// <summary>The day of the week is ignored.</summary>
    public static long? TryParseHttpTime(string? text) =>
        TryParseTime(
            text?.Split(", ", 2)[^1],
            "d MMM yyyy HH:mm:ss 'GMT'",
            "d MMM yyyy HH:mm:ss zzz",
            "d MMM yyyy HH:mm:ss 'UTC'"
        );

    public static string FormatIsoTime(long ms) =>
        DateTimeOffset
            .FromUnixTimeMilliseconds(ms)
            .ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);

    public static string FormatHttpTime(long ms) =>
        DateTimeOffset.FromUnixTimeMilliseconds(ms).ToString("R", CultureInfo.InvariantCulture);

    /// <summary>Matches a pattern in which * stands for any text and ? for one character.</summary>
    public static bool IsLike(string text, string pattern, bool ignoreCase = false) =>
        text.Length == 0
            ? pattern.All(static c => c == '*')
            : FileSystemName.MatchesSimpleExpression(
                pattern.Replace(@"\", @"\\", StringComparison.Ordinal),
                text,
                ignoreCase
            );

    public static bool HasPrefix(this string text, string prefix) => text.StartsWith(prefix, StringComparison.Ordinal);

    private static long? TryParseTime(string? text, params string[] formats) =>
        DateTimeOffset.TryParseExact(
            text,
            formats,
            CultureInfo.InvariantCulture,
            DateTimeStyles.AssumeUniversal,
            out DateTimeOffset time
        )
            ? time.ToUnixTimeMilliseconds()
            : null;
}

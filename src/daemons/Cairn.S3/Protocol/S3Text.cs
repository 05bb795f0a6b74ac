using System.Buffers.Text;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Unicode;
using Cairn.Common;

namespace Cairn.S3.Protocol;

/// <summary>
/// The textual formats of S3. Header values are kept as Latin-1, so that each character is one byte on the wire.
/// </summary>
internal static class S3Text
{
    /// <summary>Refuses the request with an error unless the condition holds.</summary>
    public static void Require([DoesNotReturnIf(false)] bool condition, S3Error error, string message)
    {
        if (!condition)
        {
            throw new S3Exception(error, message);
        }
    }

    /// <inheritdoc cref="Require(bool, S3Error, string)"/>
    /// <remarks>The message is built only if it is needed.</remarks>
    public static void Require(
        [DoesNotReturnIf(false)] bool condition,
        S3Error error,
        [InterpolatedStringHandlerArgument(nameof(condition))] ref AssertionMessageHandler message
    )
    {
        if (!condition)
        {
            throw new S3Exception(error, message.ToStringAndClear());
        }
    }

    /// <summary>
    /// Undoes percent-encoding. Unlike the framework's methods, it refuses what is not UTF-8 instead of replacing it.
    /// </summary>
    public static string Unescape(string text)
    {
        bool isPlain = Ascii.IsValid(text) && !text.AsSpan().ContainsAny('%', '\0');
        if (isPlain)
        {
            return text;
        }

        // The bytes are decoded in place, because the result is never longer than the input.
        byte[] bytes = Encoding.Latin1.GetBytes(text);
        int length = 0;
        for (int i = 0; i < bytes.Length; i++)
        {
            // A percent sign that is not followed by two hexadecimal digits stands for itself.
            byte next = bytes[i];
            if (next == '%' && StartsWithTwoHexDigits(text.AsSpan(i + 1)))
            {
                next = byte.Parse(text.AsSpan(i + 1, 2), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);
                i += 2;
            }

            bytes[length] = next;
            length++;
        }

        Span<byte> decoded = bytes.AsSpan(0, length);
        Require(Utf8.IsValid(decoded) && !decoded.Contains((byte)0), InvalidURI, "Couldn't parse the specified URI.");
        return Encoding.UTF8.GetString(decoded);
    }

    private static bool StartsWithTwoHexDigits(ReadOnlySpan<char> text) =>
        text.Length >= 2 && char.IsAsciiHexDigit(text[0]) && char.IsAsciiHexDigit(text[1]);

    public static string EscapePath(string path) =>
        Uri.EscapeDataString(path).Replace("%2F", "/", StringComparison.Ordinal);

    public static IEnumerable<(string Name, string Value)> ParseQuery(string query)
    {
        foreach (string parameter in query.Replace('+', ' ').Split('&', StringSplitOptions.RemoveEmptyEntries))
        {
            int separator = parameter.IndexOf('=', StringComparison.Ordinal);
            string name = Unescape(separator < 0 ? parameter : parameter[..separator]);
            string value = separator < 0 ? "" : Unescape(parameter[(separator + 1)..]);
            yield return (name, value);
        }
    }

    /// <summary>Converts text from a query or a form to the value of a header.</summary>
    public static string ToHeaderValue(string text) =>
        Ascii.IsValid(text) ? text : Encoding.Latin1.GetString(Encoding.UTF8.GetBytes(text));

    /// <summary>Whether a value has no ASCII control characters other than tabs.</summary>
    public static bool IsValidHeaderValue(string value) => !value.Any(static c => c is (< ' ' and not '\t') or '\x7f');

    public static byte[]? TryParseBase64(string? text) =>
        text is not null && Base64.IsValid(text) ? Convert.FromBase64String(text) : null;

    public static long? TryParseNumber(string? text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;

    /// <inheritdoc cref="IsoTime.TryParse"/>
    public static long? TryParseIsoTime(string? text) => IsoTime.TryParse(text);

    /// <summary>Parses an HTTP date into milliseconds since the Unix epoch. The day of the week is ignored.</summary>
    public static long? TryParseHttpTime(string? text) =>
        TryParseTime(
            text?.Split(", ", 2)[^1],
            "d MMM yyyy HH:mm:ss 'GMT'",
            "d MMM yyyy HH:mm:ss zzz",
            "d MMM yyyy HH:mm:ss 'UTC'"
        );

    public static string FormatIsoTime(long ms) =>
        Timestamp.FromUnixMs(ms).ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);

    /// <summary>Formats a time in ISO 8601 after truncating it to whole seconds.</summary>
    public static string FormatIsoSeconds(long ms) => FormatIsoTime(ms / 1000 * 1000);

    public static string FormatHttpTime(long ms) =>
        Timestamp.FromUnixMs(ms).ToString("R", CultureInfo.InvariantCulture);

    public static bool HasPrefix(this string text, string prefix) => text.StartsWith(prefix, StringComparison.Ordinal);

    private static long? TryParseTime(string? text, params string[] formats)
    {
        bool isValid = DateTimeOffset.TryParseExact(
            text,
            formats,
            CultureInfo.InvariantCulture,
            DateTimeStyles.AssumeUniversal,
            out DateTimeOffset time
        );
        return isValid ? time.ToUnixTimeMilliseconds() : null;
    }
}

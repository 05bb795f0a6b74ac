using System.Globalization;

namespace Cairn.Buckets;

/// <summary>
/// Parses ISO 8601 for both requests and policies. If a policy could not read a time that a request can use, the request
/// would escape its conditions.
/// </summary>
public static class IsoTime
{
    private static readonly string[] Formats = ["yyyy-MM-dd'T'HH:mm:ss.FFFFFFFK", "yyyyMMdd'T'HHmmss'Z'", "yyyy-MM-dd"];

    /// <returns>Milliseconds since the Unix epoch, or null if the text is not a time.</returns>
    public static long? TryParse(string? text)
    {
        if (text is null)
        {
            return null;
        }

        // The framework parses at most seven digits of a fraction of a second, so any further digits are dropped.
        int point = "yyyy-MM-ddTHH:mm:ss".Length;
        int fractionEnd = point + ".FFFFFFF".Length;
        bool hasLongFraction = text.Length > fractionEnd + 1 && text[point] == '.' && text[^1] == 'Z';
        bool isValid = DateTimeOffset.TryParseExact(
            hasLongFraction ? text[..fractionEnd] + "Z" : text,
            Formats,
            CultureInfo.InvariantCulture,
            DateTimeStyles.AssumeUniversal,
            out DateTimeOffset time
        );
        return isValid ? time.ToUnixTimeMilliseconds() : null;
    }
}

using System.Globalization;

namespace Cairn.Common;

/// <summary>
/// The one format in which times are shown: ISO 8601 with a UTC offset, such as 2026-12-26T14:02:00+01:00.
/// </summary>
public static class Timestamp
{
    public static string Format(DateTimeOffset time) =>
        time.ToString("yyyy-MM-dd'T'HH:mm:sszzz", CultureInfo.InvariantCulture);

    /// <summary>Formats a time in UTC, for daemons, which do not know the reader's time zone.</summary>
    public static string FormatUtc(long unixMs) => Format(DateTimeOffset.FromUnixTimeMilliseconds(unixMs));
}

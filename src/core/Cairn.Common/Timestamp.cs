using System.Globalization;

namespace Cairn.Common;

/// <summary>
/// The one format in which times are shown: ISO 8601 with a UTC offset, such as 2026-12-26T14:02:00+01:00.
/// </summary>
public static class Timestamp
{
    private static readonly long MinUnixMs = DateTimeOffset.MinValue.ToUnixTimeMilliseconds();
    private static readonly long MaxUnixMs = DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();

    public static string Format(DateTimeOffset time) =>
        time.ToString("yyyy-MM-dd'T'HH:mm:sszzz", CultureInfo.InvariantCulture);

    /// <summary>Formats a time in UTC, for daemons, which do not know the reader's time zone.</summary>
    public static string FormatUtc(long unixMs) => Format(FromUnixMs(unixMs));

    /// <summary>
    /// Converts a stored time. A number outside of the years 1 to 9999 becomes the nearest valid time, because a forged
    /// record must not keep the others from being shown.
    /// </summary>
    public static DateTimeOffset FromUnixMs(long unixMs)
    {
        long clampedMs = Math.Clamp(unixMs, MinUnixMs, MaxUnixMs);
        return DateTimeOffset.FromUnixTimeMilliseconds(clampedMs);
    }
}

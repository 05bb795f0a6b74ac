using System.Globalization;
using Cairn.Common;

namespace Cairn.Admin;

/// <summary>Formats numbers the way Ceph does.</summary>
public static class UnitFormatter
{
    private static readonly string[] BinaryUnits = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    private static readonly string[] DecimalUnits = ["", "k", "M", "G", "T", "P"];

    /// <summary>Formats a size, for example "1.8 GiB".</summary>
    public static string FormatBytes(double bytes) => FormatWithUnit(bytes, 1024, BinaryUnits, " ");

    /// <summary>Formats a count, for example "4.9k".</summary>
    public static string FormatCount(double count) => FormatWithUnit(count, 1000, DecimalUnits, "");

    /// <summary>Formats a count with a noun that has a regular plural, for example "1 monitor" or "4 OSDs".</summary>
    public static string Pluralize(int count, string noun) => count == 1 ? $"1 {noun}" : $"{count} {noun}s";

    /// <summary>Formats a share as a percentage with three decimals, without the sign.</summary>
    public static string FormatPercent(double part, double total)
    {
        double percent = total > 0 ? 100 * part / total : 0;
        return FormatNumber(percent, "0.000");
    }

    /// <summary>
    /// Formats a duration with its two most significant units, for example "3h12m", "45s" or "0.35s".
    /// </summary>
    public static string FormatDuration(TimeSpan duration) =>
        duration switch
        {
            { TotalSeconds: < 0 } => "0s",
            { TotalSeconds: < 10 } => string.Create(CultureInfo.InvariantCulture, $"{duration.TotalSeconds:0.##}s"),
            { TotalMinutes: < 1 } => $"{(int)duration.TotalSeconds}s",
            { TotalHours: < 1 } => $"{duration.Minutes}m{duration.Seconds:00}s",
            { TotalDays: < 1 } => $"{duration.Hours}h{duration.Minutes:00}m",
            _ => $"{(int)duration.TotalDays}d{duration.Hours:00}h",
        };

    /// <summary>Formats a time as ISO 8601 with the local UTC offset, or as "-" if it is not set.</summary>
    public static string FormatTimestamp(long unixMs)
    {
        if (unixMs <= 0)
        {
            return "-";
        }

        DateTimeOffset localTime = Timestamp.FromUnixMs(unixMs).ToLocalTime();
        return Timestamp.Format(localTime);
    }

    /// <summary>Formats a number with a .NET format string.</summary>
    public static string FormatNumber(double value, string format = "0.00") =>
        value.ToString(format, CultureInfo.InvariantCulture);

    private static string FormatWithUnit(double value, double factor, string[] units, string separator)
    {
        int unit = 0;
        while (value >= factor && unit < units.Length - 1)
        {
            value /= factor;
            unit++;
        }

        // Values below 10 get one decimal, as in 1.2, 12 and 123. The base unit gets none.
        string format = unit == 0 || value >= 10 ? "0" : "0.0";
        string digits = FormatNumber(value, format);
        return units[unit].Length == 0 ? digits : digits + separator + units[unit];
    }
}

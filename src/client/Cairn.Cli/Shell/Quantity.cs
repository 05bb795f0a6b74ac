using System.Globalization;

namespace Cairn.Cli.Shell;

/// <summary>Numbers with units, as people type them.</summary>
internal static class Quantity
{
    /// <summary>Null if the text is not a duration, or is negative or too long.</summary>
    public static TimeSpan? ParseDuration(string text)
    {
        double? ms = Split(text, out string unit) * unit switch
        {
            "ms" => 1,
            "" or "s" => 1000,
            "m" or "min" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            _ => null as double?,
        };
        return ms < TimeSpan.MaxValue.TotalMilliseconds ? TimeSpan.FromMilliseconds(ms.Value) : null;
    }

    /// <summary>
    /// Units are powers of 1024, so K, KB and KiB are the same. Null if the text is not a size, or not a whole number of bytes.
    /// </summary>
    public static long? ParseBytes(string text)
    {
        if (Split(text, out string unit) is not { } number)
        {
            return null;
        }

        int power = unit.ToUpperInvariant() switch
        {
            "" or "B" => 0,
            "K" or "KB" or "KIB" => 1,
            "M" or "MB" or "MIB" => 2,
            "G" or "GB" or "GIB" => 3,
            "T" or "TB" or "TIB" => 4,
            "P" or "PB" or "PIB" => 5,
            "E" or "EB" or "EIB" => 6,
            _ => -1,
        };
        double bytes = number * Math.Pow(1024, power);
        return power < 0 || bytes != Math.Floor(bytes) || bytes > long.MaxValue / 2 ? null : (long)bytes;
    }

    private static double? Split(string text, out string unit)
    {
        int digits = text.TakeWhile(c => char.IsAsciiDigit(c) || c == '.').Count();
        unit = text[digits..].Trim();
        return double.TryParse(text.AsSpan(0, digits), NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out double number)
            ? number
            : null;
    }
}

using System.Globalization;

namespace Cairn.Admin;

/// <summary>Parses user input that consists of a number and a unit.</summary>
public static class QuantityParser
{
    /// <summary>Parses a duration. Returns null if the text is invalid, negative or too large.</summary>
    public static TimeSpan? ParseDuration(string text)
    {
        double? ms =
            SplitNumberAndUnit(text, out string unit)
            * unit switch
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
    /// Parses a size. Units are powers of 1024, so K, KB and KiB are equivalent. Returns null if the text is invalid or
    /// is not an integral number of bytes.
    /// </summary>
    public static long? ParseBytes(string text)
    {
        if (SplitNumberAndUnit(text, out string unit) is not { } number)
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

    private static double? SplitNumberAndUnit(string text, out string unit)
    {
        int digits = text.TakeWhile(c => char.IsAsciiDigit(c) || c == '.').Count();
        unit = text[digits..].Trim();
        return double.TryParse(
            text.AsSpan(0, digits),
            NumberStyles.AllowDecimalPoint,
            CultureInfo.InvariantCulture,
            out double number
        )
            ? number
            : null;
    }
}

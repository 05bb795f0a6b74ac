using System.Globalization;

namespace Cairn.Hosting;

/// <summary>Parses user input that consists of a number and a unit.</summary>
public static class QuantityParser
{
    private const long MaxBytes = long.MaxValue / 2;

    /// <summary>Parses a duration. Returns null if the text is invalid, negative or too large.</summary>
    public static TimeSpan? ParseDuration(string text)
    {
        if (!TrySplit(text, out double number, out string unit))
        {
            return null;
        }

        double? millisecondsPerUnit = unit switch
        {
            "ms" => 1,
            "" or "s" => TimeSpan.MillisecondsPerSecond,
            "m" or "min" => TimeSpan.MillisecondsPerMinute,
            "h" => TimeSpan.MillisecondsPerHour,
            "d" => TimeSpan.MillisecondsPerDay,
            _ => null,
        };
        if (millisecondsPerUnit is null)
        {
            return null;
        }

        double milliseconds = number * millisecondsPerUnit.Value;
        if (milliseconds >= TimeSpan.MaxValue.TotalMilliseconds)
        {
            return null;
        }

        return TimeSpan.FromMilliseconds(milliseconds);
    }

    /// <summary>
    /// Parses a size. Units are powers of 1024, so K, KB and KiB are equivalent. Returns null if the text is invalid or
    /// is not an integral number of bytes.
    /// </summary>
    public static long? ParseBytes(string text)
    {
        if (!TrySplit(text, out double number, out string unit))
        {
            return null;
        }

        int? power = unit.ToUpperInvariant() switch
        {
            "" or "B" => 0,
            "K" or "KB" or "KIB" => 1,
            "M" or "MB" or "MIB" => 2,
            "G" or "GB" or "GIB" => 3,
            "T" or "TB" or "TIB" => 4,
            "P" or "PB" or "PIB" => 5,
            "E" or "EB" or "EIB" => 6,
            _ => null,
        };
        if (power is null)
        {
            return null;
        }

        double bytes = number * Math.Pow(1024, power.Value);
        if (bytes != Math.Floor(bytes) || bytes > MaxBytes)
        {
            return null;
        }

        return (long)bytes;
    }

    /// <summary>Splits a text such as "1.5 GiB". Returns false if it does not start with an unsigned number.</summary>
    private static bool TrySplit(string text, out double number, out string unit)
    {
        int numberLength = text.TakeWhile(c => char.IsAsciiDigit(c) || c == '.').Count();
        unit = text[numberLength..].Trim();

        ReadOnlySpan<char> digits = text.AsSpan(0, numberLength);
        return double.TryParse(digits, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out number);
    }
}

using System.Globalization;
using System.Net;

namespace Cairn.Configuration;

/// <summary>
/// Parses option values. Every parser throws a <see cref="FormatException"/> that states what was expected.
/// </summary>
public static class OptionValueParser
{
    private static readonly Unit[] DurationUnits =
    [
        new("ms", 0.001),
        new("us", 0.000001),
        new("s", 1),
        new("sec", 1),
        new("m", 60),
        new("min", 60),
        new("h", 3600),
        new("hr", 3600),
        new("d", 86400),
        new("w", 604800),
    ];

    private static readonly Unit[] ByteUnits =
    [
        new("B", 1),
        new("K", 1L << 10),
        new("KiB", 1L << 10),
        new("Ki", 1L << 10),
        new("M", 1L << 20),
        new("MiB", 1L << 20),
        new("Mi", 1L << 20),
        new("G", 1L << 30),
        new("GiB", 1L << 30),
        new("Gi", 1L << 30),
        new("T", 1L << 40),
        new("TiB", 1L << 40),
        new("Ti", 1L << 40),
        new("kB", 1e3),
        new("KB", 1e3),
        new("MB", 1e6),
        new("GB", 1e9),
        new("TB", 1e12),
    ];

    /// <summary>Checks that <paramref name="text"/> is a valid value for the option.</summary>
    /// <exception cref="FormatException">The value is invalid. The message states what was expected.</exception>
    public static void Validate(ConfigOption option, string text)
    {
        switch (option.Kind)
        {
            case OptionKind.Number:
                ValidateRange(option, ParseInteger(text));
                break;
            case OptionKind.Ratio:
                ValidateRange(option, ParseRatio(text));
                break;
            case OptionKind.Duration:
                ValidateRange(option, ParseDuration(text).TotalSeconds);
                break;
            case OptionKind.Bytes:
                ValidateRange(option, ParseBytes(text));
                break;
            case OptionKind.Flag:
                ParseBool(text);
                break;
            case OptionKind.Guid:
                ParseGuid(text);
                break;
            case OptionKind.Address:
                HostPort.Parse(text);
                break;
            case OptionKind.AddressList:
                HostPort.ParseList(text);
                break;
            case OptionKind.NetworkList:
                ParseNetworks(text);
                break;
            case OptionKind.Location:
                ParseLocation(text);
                break;
            case OptionKind.Url:
                ValidateUrl(text);
                break;
            case OptionKind.Choice:
                ValidateChoice(option, text);
                break;
        }
    }

    public static long ParseInteger(string text)
    {
        if (!long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long value))
        {
            throw new FormatException("expected an integer");
        }

        return value;
    }

    public static double ParseRatio(string text)
    {
        const NumberStyles SignedDecimal = NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint;
        bool isNumber = double.TryParse(text, SignedDecimal, CultureInfo.InvariantCulture, out double value);
        if (!isNumber || !double.IsFinite(value))
        {
            throw new FormatException("expected a number, such as 0.75");
        }

        return value;
    }

    public static bool ParseBool(string text) =>
        text.ToLowerInvariant() switch
        {
            "true" or "yes" or "on" or "1" => true,
            "false" or "no" or "off" or "0" => false,
            _ => throw new FormatException("expected true or false"),
        };

    public static Guid ParseGuid(string text)
    {
        if (!Guid.TryParse(text, out Guid value))
        {
            throw new FormatException("expected a UUID, such as 3f2504e0-4f89-11d3-9a0c-0305e82c3301");
        }

        return value;
    }

    public static IReadOnlyList<IPNetwork> ParseNetworks(string text)
    {
        List<IPNetwork> networks = [];
        foreach (string part in text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            if (!IPNetwork.TryParse(part, out IPNetwork network))
            {
                throw new FormatException("expected a comma-separated list of networks, such as 10.1.0.0/16");
            }

            networks.Add(network);
        }

        return networks;
    }

    /// <summary>Parses a CRUSH location, such as <c>root=default host=node1</c>.</summary>
    public static IReadOnlyList<(string Type, string Name)> ParseLocation(string text)
    {
        List<(string Type, string Name)> location = [];
        foreach (string pair in text.Split([' ', '\t', ','], StringSplitOptions.RemoveEmptyEntries))
        {
            string[] parts = pair.Split('=', 2);
            if (parts.Length != 2 || parts[0].Length == 0 || parts[1].Length == 0)
            {
                throw new FormatException($"'{pair}' is not of the form TYPE=NAME");
            }

            location.Add((Type: parts[0], Name: parts[1]));
        }

        return location;
    }

    public static TimeSpan ParseDuration(string text)
    {
        const string Expected = "expected a duration with a unit, such as 500ms, 5s, 10m or 2h";
        double seconds = ParseWithUnit(text, DurationUnits, Expected);
        if (seconds >= TimeSpan.MaxValue.TotalSeconds)
        {
            throw new FormatException("the duration is too long");
        }

        return TimeSpan.FromSeconds(seconds);
    }

    public static long ParseBytes(string text)
    {
        double bytes = ParseWithUnit(text, ByteUnits, "expected a size, such as 4096, 64KiB, 4MiB or 10GiB");
        if (bytes >= long.MaxValue)
        {
            throw new FormatException("the size is too large");
        }

        return (long)bytes;
    }

    /// <summary>
    /// Describes the allowed range, such as "between 1 and 64". Returns an empty string if the option is unbounded.
    /// </summary>
    public static string FormatRange(ConfigOption option)
    {
        bool hasMin = !double.IsNegativeInfinity(option.Min);
        bool hasMax = !double.IsPositiveInfinity(option.Max);
        if (hasMin && hasMax)
        {
            return $"between {FormatLimit(option.Kind, option.Min)} and {FormatLimit(option.Kind, option.Max)}";
        }

        if (hasMin)
        {
            return $"at least {FormatLimit(option.Kind, option.Min)}";
        }

        if (hasMax)
        {
            return $"at most {FormatLimit(option.Kind, option.Max)}";
        }

        return "";
    }

    /// <summary>
    /// Formats a limit as it would be written in the configuration file, in the largest unit that divides it.
    /// </summary>
    internal static string FormatLimit(OptionKind kind, double value)
    {
        Unit[] units = kind switch
        {
            OptionKind.Duration => [new("d", 86400), new("h", 3600), new("s", 1)],
            OptionKind.Bytes =>
            [
                new("TiB", 1L << 40),
                new("GiB", 1 << 30),
                new("MiB", 1 << 20),
                new("KiB", 1 << 10),
                new("", 1),
            ],
            _ => [new("", 1)],
        };
        Unit unit = units.FirstOrDefault(u => value >= u.Factor && value % u.Factor == 0, defaultValue: units[^1]);
        return string.Create(CultureInfo.InvariantCulture, $"{value / unit.Factor}{unit.Suffix}");
    }

    private static void ValidateRange(ConfigOption option, double value)
    {
        if (value < option.Min || value > option.Max)
        {
            throw new FormatException($"must be {FormatRange(option)}");
        }
    }

    private static void ValidateUrl(string text)
    {
        if (text.Length == 0)
        {
            return;
        }

        bool isHttpUrl = Uri.TryCreate(text, UriKind.Absolute, out Uri? url) && url.Scheme is "http" or "https";
        if (!isHttpUrl)
        {
            throw new FormatException("expected a URL, such as http://10.0.0.9:4318");
        }
    }

    private static void ValidateChoice(ConfigOption option, string text)
    {
        if (!option.Choices.Contains(text))
        {
            throw new FormatException($"expected one of {string.Join(", ", option.Choices)}");
        }
    }

    /// <summary>Parses a number with an optional unit suffix, and converts it to seconds or bytes.</summary>
    private static double ParseWithUnit(string text, Unit[] units, string errorMessage)
    {
        int suffixStart = FindStartOfTrailingLetters(text);

        double factor = 1;
        string suffix = text[suffixStart..];
        if (suffix.Length > 0)
        {
            Unit unit = units.FirstOrDefault(u => u.Suffix == suffix) ?? throw new FormatException(errorMessage);
            factor = unit.Factor;
        }

        ReadOnlySpan<char> digits = text.AsSpan(0, suffixStart).Trim();
        if (!double.TryParse(digits, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out double count))
        {
            throw new FormatException(errorMessage);
        }

        double value = count * factor;
        if (!double.IsFinite(value))
        {
            throw new FormatException(errorMessage);
        }

        return value;
    }

    private static int FindStartOfTrailingLetters(string text)
    {
        int start = text.Length;
        while (start > 0 && char.IsAsciiLetter(text[start - 1]))
        {
            start--;
        }

        return start;
    }

    /// <summary>A unit's suffix, and the number of seconds or bytes that it stands for.</summary>
    private sealed record Unit(string Suffix, double Factor);
}

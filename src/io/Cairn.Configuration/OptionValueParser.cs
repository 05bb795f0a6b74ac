using System.Globalization;
using System.Net;

namespace Cairn.Configuration;

/// <summary>
/// Parses option values. Every parser throws a <see cref="FormatException"/> that states what was expected.
/// </summary>
public static class OptionValueParser
{
    private static readonly (string Suffix, double Seconds)[] DurationUnits =
    [
        ("ms", 0.001),
        ("us", 0.000001),
        ("s", 1),
        ("sec", 1),
        ("m", 60),
        ("min", 60),
        ("h", 3600),
        ("hr", 3600),
        ("d", 86400),
        ("w", 604800),
    ];

    private static readonly (string Suffix, double Bytes)[] ByteUnits =
    [
        ("B", 1),
        ("K", 1L << 10),
        ("KiB", 1L << 10),
        ("Ki", 1L << 10),
        ("M", 1L << 20),
        ("MiB", 1L << 20),
        ("Mi", 1L << 20),
        ("G", 1L << 30),
        ("GiB", 1L << 30),
        ("Gi", 1L << 30),
        ("T", 1L << 40),
        ("TiB", 1L << 40),
        ("Ti", 1L << 40),
        ("kB", 1e3),
        ("KB", 1e3),
        ("MB", 1e6),
        ("GB", 1e9),
        ("TB", 1e12),
    ];

    /// <summary>Checks that <paramref name="text"/> is a valid value for the option.</summary>
    /// <exception cref="FormatException">The value is invalid. The message states what was expected.</exception>
    public static void Validate(ConfigOption option, string text)
    {
        double? number = option.Kind switch
        {
            OptionKind.Number => ParseInteger(text),
            OptionKind.Ratio => ParseRatio(text),
            OptionKind.Duration => ParseDuration(text).TotalSeconds,
            OptionKind.Bytes => ParseBytes(text),
            _ => null,
        };
        switch (option.Kind)
        {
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
            case OptionKind.Url
                when text.Length > 0
                    && !(Uri.TryCreate(text, UriKind.Absolute, out Uri? url) && url.Scheme is "http" or "https"):
                throw new FormatException("expected a URL, such as http://10.0.0.9:4318");
            case OptionKind.Choice when !option.Choices.Contains(text):
                throw new FormatException($"expected one of {string.Join(", ", option.Choices)}");
        }

        if (number is { } value && (value < option.Min || value > option.Max))
        {
            throw new FormatException($"must be {FormatRange(option)}");
        }
    }

    public static long ParseInteger(string text) =>
        long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long value)
            ? value
            : throw new FormatException("expected an integer");

    public static double ParseRatio(string text) =>
        double.TryParse(
            text,
            NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint,
            CultureInfo.InvariantCulture,
            out double value
        )
            ? value
            : throw new FormatException("expected a number, such as 0.75");

    public static bool ParseBool(string text) =>
        text.ToLowerInvariant() switch
        {
            "true" or "yes" or "on" or "1" => true,
            "false" or "no" or "off" or "0" => false,
            _ => throw new FormatException("expected true or false"),
        };

    public static Guid ParseGuid(string text) =>
        Guid.TryParse(text, out Guid value)
            ? value
            : throw new FormatException("expected a UUID, such as 3f2504e0-4f89-11d3-9a0c-0305e82c3301");

    public static IReadOnlyList<IPNetwork> ParseNetworks(string text) =>
        [
            .. text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries)
                .Select(static part =>
                    IPNetwork.TryParse(part, out IPNetwork network)
                        ? network
                        : throw new FormatException("expected a comma-separated list of networks, such as 10.1.0.0/16")
                ),
        ];

    public static IReadOnlyList<(string Type, string Name)> ParseLocation(string text) =>
        [
            .. text.Split([' ', '\t', ','], StringSplitOptions.RemoveEmptyEntries)
                .Select(static pair =>
                    pair.Split('=', 2) is [{ Length: > 0 } type, { Length: > 0 } name]
                        ? (type, name)
                        : throw new FormatException($"'{pair}' is not of the form TYPE=NAME")
                ),
        ];

    public static TimeSpan ParseDuration(string text) =>
        TimeSpan.FromSeconds(
            ParseWithUnit(text, DurationUnits, "expected a duration with a unit, such as 500ms, 5s, 10m or 2h")
        );

    public static long ParseBytes(string text)
    {
        double value = ParseWithUnit(text, ByteUnits, "expected a size, such as 4096, 64KiB, 4MiB or 10GiB");
        return value < long.MaxValue ? (long)value : throw new FormatException("the size is too large");
    }

    private static double ParseWithUnit(string text, (string Suffix, double Factor)[] units, string expected)
    {
        int end = text.Length;
        while (end > 0 && char.IsAsciiLetter(text[end - 1]))
        {
            end--;
        }

        string suffix = text[end..];
        double factor = suffix.Length == 0 ? 1 : units.FirstOrDefault(u => u.Suffix == suffix).Factor;
        return
            factor != 0
            && double.TryParse(
                text.AsSpan(0, end).Trim(),
                NumberStyles.AllowDecimalPoint,
                CultureInfo.InvariantCulture,
                out double value
            )
            && double.IsFinite(value * factor)
            ? value * factor
            : throw new FormatException(expected);
    }

    /// <summary>
    /// Describes the allowed range, such as "between 1 and 64". Returns an empty string if the option is unbounded.
    /// </summary>
    public static string FormatRange(ConfigOption option)
    {
        return option switch
        {
            { Max: double.PositiveInfinity, Min: double.NegativeInfinity } => "",
            { Max: double.PositiveInfinity } => $"at least {FormatLimit(option.Kind, option.Min)}",
            { Min: double.NegativeInfinity } => $"at most {FormatLimit(option.Kind, option.Max)}",
            _ => $"between {FormatLimit(option.Kind, option.Min)} and {FormatLimit(option.Kind, option.Max)}",
        };
    }

    /// <summary>
    /// Formats a limit as it would be written in the configuration file, in the largest unit that divides it.
    /// </summary>
    internal static string FormatLimit(OptionKind kind, double value)
    {
        (string Name, double Size)[] units = kind switch
        {
            OptionKind.Duration => [("d", 86400), ("h", 3600), ("s", 1)],
            OptionKind.Bytes => [("TiB", 1L << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("", 1)],
            _ => [("", 1)],
        };
        (string name, double size) = units.FirstOrDefault(u => value >= u.Size && value % u.Size == 0, units[^1]);
        return string.Create(CultureInfo.InvariantCulture, $"{value / size}{name}");
    }
}

using System.CommandLine;
using System.Globalization;
using Cairn.Maps;

namespace Cairn.Cli.Shell;

/// <summary>Factories for the strictly parsed arguments and options that several commands share.</summary>
internal static class ArgumentFactory
{
    /// <summary>Creates an argument that accepts "3" or "osd.3".</summary>
    public static Argument<OsdId> CreateOsdArgument(string name = "osd") => new(name)
    {
        Description = "OSD ID, for example 3 or osd.3.",
        CustomParser = result => TryParseOsd(result.Tokens[0].Value, out OsdId osd) ? osd
            : AddError<OsdId>(result, $"invalid OSD '{result.Tokens[0].Value}': expected an ID such as 3 or osd.3"),
    };

    public static Argument<OsdId[]> CreateOsdListArgument() => new("osd")
    {
        Description = "OSD IDs, for example 3 or osd.3.",
        Arity = ArgumentArity.OneOrMore,
        CustomParser = result =>
        {
            List<OsdId> osds = [];
            foreach (string text in result.Tokens.Select(t => t.Value))
            {
                if (!TryParseOsd(text, out OsdId osd))
                {
                    return AddError<OsdId[]>(result, $"invalid OSD '{text}': expected an ID such as 3 or osd.3");
                }

                osds.Add(osd);
            }

            return [.. osds];
        },
    };

    /// <summary>Creates an option that accepts a duration such as "10s", "500ms", "5m" or "2h". A bare number means seconds.</summary>
    public static Option<TimeSpan> CreateDurationOption(string name, string description, string? defaultText = null) => new(name)
    {
        Description = description,
        HelpName = "TIME",
        DefaultValueFactory = _ => defaultText is null ? TimeSpan.Zero : QuantityParser.ParseDuration(defaultText)!.Value,
        CustomParser = result => QuantityParser.ParseDuration(result.Tokens[0].Value) ?? AddError<TimeSpan>(
            result, $"invalid duration '{result.Tokens[0].Value}': expected a value such as 500ms, 10s, 5m or 2h"),
    };

    /// <summary>Creates an option that accepts a size of at least one byte, such as "4KiB", "4M" or "4096".</summary>
    public static Option<long> CreateBytesOption(string name, string description, string defaultText, long max) => new(name)
    {
        Description = $"{description} Default: {defaultText}.",
        HelpName = "BYTES",
        DefaultValueFactory = _ => QuantityParser.ParseBytes(defaultText)!.Value,
        CustomParser = result => QuantityParser.ParseBytes(result.Tokens[0].Value) switch
        {
            null => AddError<long>(result, $"invalid size '{result.Tokens[0].Value}': expected a value such as 4096, 4KiB or 4M"),
            { } bytes when bytes < 1 || bytes > max =>
                AddError<long>(result, $"{name} must be between 1 byte and {UnitFormatter.FormatBytes(max)}"),
            { } bytes => bytes,
        },
    };

    /// <summary>Creates an option that accepts an integer from a set of allowed values.</summary>
    /// <param name="allowed">A description of the allowed values, such as "1 to 64".</param>
    public static Option<int> CreateIntOption(
        string name, string description, int defaultValue, Func<int, bool> isAllowed, string allowed, params string[] aliases) =>
        new(name, aliases)
    {
        Description = description,
        DefaultValueFactory = _ => defaultValue,
        CustomParser = result =>
            int.TryParse(result.Tokens[0].Value, NumberStyles.None, CultureInfo.InvariantCulture, out int number) && isAllowed(number)
                ? number
                : AddError<int>(result, $"invalid value '{result.Tokens[0].Value}' for {name}: expected {allowed}"),
    };

    /// <summary>
    /// Accepts a decimal number such as "0.5". A comma is rejected, because .NET treats it as a thousands separator and would parse 1,5 as
    /// fifteen.
    /// </summary>
    public static Argument<double> CreateDecimalParameter(string name, string description) => new(name)
    {
        Description = description,
        CustomParser = static result => ParseDecimals(result) is [var number] ? number : 0,
    };

    /// <inheritdoc cref="CreateDecimalParameter"/>
    public static Argument<double[]> CreateDecimalListArgument(string name, string description) => new(name)
    {
        Description = description,
        Arity = ArgumentArity.OneOrMore,
        CustomParser = ParseDecimals,
    };

    /// <inheritdoc cref="CreateDecimalParameter"/>
    public static Option<double> CreateDecimalParameter(string name, string description, double defaultValue) => new(name)
    {
        Description = description,
        DefaultValueFactory = _ => defaultValue,
        CustomParser = static result => ParseDecimals(result) is [var number] ? number : 0,
    };

    public static bool TryParseDecimal(string text, out double value) =>
        double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out value) && double.IsFinite(value);

    public static bool TryParseOsd(string text, out OsdId osd)
    {
        bool isOsd = int.TryParse(
            text.StartsWith("osd.", StringComparison.Ordinal) ? text.AsSpan(4) : text,
            NumberStyles.None,
            CultureInfo.InvariantCulture,
            out int id);
        osd = new OsdId(id);
        return isOsd;
    }

    private static double[] ParseDecimals(System.CommandLine.Parsing.ArgumentResult result)
    {
        double[] numbers = new double[result.Tokens.Count];
        for (int i = 0; i < numbers.Length; i++)
        {
            if (!TryParseDecimal(result.Tokens[i].Value, out numbers[i]))
            {
                result.AddError($"invalid number '{result.Tokens[i].Value}': expected a value such as 1 or 0.5");
                return [];
            }
        }

        return numbers;
    }

    private static T AddError<T>(System.CommandLine.Parsing.ArgumentResult result, string message)
    {
        result.AddError(message);
        return default!;
    }
}

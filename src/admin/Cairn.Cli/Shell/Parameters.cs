using System.CommandLine.Parsing;
using System.Globalization;
using Cairn.Admin.Osds;
using Cairn.Hosting;
using Cairn.Linux;

namespace Cairn.Cli.Shell;

/// <summary>
/// Creates strictly parsed parameters. The first argument of each method is the usage: "pool" for an argument, or
/// "--pool -p NAME" for an option with its aliases and the name of its value. A parser reports invalid input by
/// throwing <see cref="AdminException"/>.
/// </summary>
internal static class Parameters
{
    public static Parameter<string> PoolName => Text("pool", "Pool name.");

    public static Parameter<int> Osd => Value("osd", "OSD ID, for example 3 or osd.3.", ParseOsd);

    public static Parameter<string[]> OsdSelection =>
        Texts(
            "osd",
            "OSDs (3 or osd.3), or CRUSH buckets such as hosts. Specifying a bucket selects all OSDs in that bucket."
        );

    public static Parameter<string> Text(string usage, string description) =>
        Create<string>(usage, description, parse: null);

    /// <summary>Creates a parameter that names a local file or directory.</summary>
    public static Parameter<string> LocalPath(string usage, string description) =>
        Value(usage, description, ParseLocalPath);

    /// <summary>Creates an argument that takes one or more values, or an option that can be repeated.</summary>
    public static Parameter<string[]> Texts(string usage, string description) =>
        Values(usage, description, static texts => texts);

    public static Parameter<bool> Flag(string usage, string description) =>
        Create<bool>(usage, description, parse: null);

    public static Parameter<bool> Force(string description) => Flag("--force", description);

    public static Parameter<bool> Confirm(string consequence) => Flag("--yes-i-really-mean-it", consequence);

    /// <summary>An option that takes a time in any form that <see cref="PastTimeParser"/> accepts.</summary>
    public static Parameter<DateTimeOffset?> PastTime(string name, string description) =>
        Value($"{name} TIME", description, ParsePastTime);

    /// <summary>The option that states when a key was stolen.</summary>
    public static Parameter<DateTimeOffset?> TimeOfTheft(string description) =>
        Value("--since TIME", description, ParseTimeOfTheft);

    private static DateTimeOffset? ParsePastTime(string text)
    {
        DateTimeOffset? time = PastTimeParser.ParseLenient(text, TimeProvider.System.GetLocalNow());
        if (time is null)
        {
            throw Invalid("time", text, "a value such as \"2 days ago\", yesterday, 14:00 or \"2026-12-21 14:00\"");
        }

        return time;
    }

    /// <summary>Refuses a time in the future, with which a mistyped year would leave the thief's keys valid.</summary>
    private static DateTimeOffset? ParseTimeOfTheft(string text)
    {
        DateTimeOffset? time = ParsePastTime(text);
        if (time > TimeProvider.System.GetUtcNow())
        {
            throw Invalid("time", text, "a time that is not in the future");
        }

        return time;
    }

    /// <param name="parse">
    /// If null, the parser's own conversion is used, which supports numbers, enums and UUIDs.
    /// </param>
    public static Parameter<T> Value<T>(string usage, string description, Func<string, T>? parse = null)
    {
        if (parse is null)
        {
            return Create<T>(usage, description, parse: null);
        }

        return Create(usage, description, texts => parse(texts[0]));
    }

    /// <inheritdoc cref="Texts"/>
    public static Parameter<T> Values<T>(string usage, string description, Func<string[], T> parse)
    {
        Parameter<T> list = Create(usage, description, parse);
        list.Configure(
            argument => argument.Arity = ArgumentArity.OneOrMore,
            option => option.Arity = ArgumentArity.OneOrMore
        );

        // An omitted parameter has the value of an empty list.
        return new Parameter<T>(list.Symbols, cli => cli.IsSpecified(list) ? list.Get(cli) : parse([]));
    }

    /// <summary>
    /// Creates a parameter whose value is computed from the values of its parts when the command runs.
    /// </summary>
    public static Parameter<T> Combine<T>(Parameter[] parts, Func<Invocation, T> get) =>
        new([.. parts.SelectMany(static part => part.Symbols)], get);

    /// <summary>
    /// Creates an option that accepts a duration such as "10s", "500ms", "5m" or "2h". A bare number means seconds.
    /// </summary>
    public static Parameter<TimeSpan> Duration(string name, string description, string defaultText = "0")
    {
        Parameter<TimeSpan?> given = Value<TimeSpan?>($"{name} TIME", description, static text => ParseDuration(text));
        return Combine([given], cli => given.Get(cli) ?? ParseDuration(defaultText));
    }

    /// <summary>Creates an option that accepts a size of at least one byte, such as "4KiB", "4M" or "4096".</summary>
    public static Parameter<long> Bytes(string name, string description, string defaultText, long max)
    {
        long Parse(string text)
        {
            long bytes = ParseBytes(text);
            if (bytes < 1 || bytes > max)
            {
                throw Usage($"{name} must be between 1 byte and {FormatBytes(max)}");
            }

            return bytes;
        }

        Parameter<long> option = Value($"{name} BYTES", $"{description} Default: {defaultText}.", Parse);
        return option.Default(ParseBytes(defaultText));
    }

    /// <summary>
    /// Creates a parameter that accepts an integer in a range. The default value may be outside the range.
    /// </summary>
    public static Parameter<int> Integer(
        string usage,
        string description,
        int defaultValue,
        int min,
        int max = int.MaxValue
    )
    {
        Parameter<int> parameter = Value<int>(usage, description, text => ParseInteger(text, usage, min, max));
        return parameter.Default(defaultValue);
    }

    private static int ParseInteger(string text, string usage, int min, int max)
    {
        bool isNumber = int.TryParse(text, NumberStyles.None, provider: null, out int number);
        if (!isNumber || number < min || number > max)
        {
            string name = usage.Split(' ')[0];
            string expected = max == int.MaxValue ? $"at least {min}" : $"{min} to {max}";
            throw Usage($"invalid value '{text}' for {name}: expected {expected}");
        }

        return number;
    }

    /// <summary>
    /// Parses the path of a local file, and rejects one that would lead .NET to a file that the user does not mean.
    /// </summary>
    public static string ParseLocalPath(string text)
    {
        if (text.Length == 0)
        {
            throw Usage("a path must not be empty");
        }

        // .NET decodes invalid UTF-8 to the replacement character, and the result would name a different file.
        if (text.Contains('\uFFFD', StringComparison.Ordinal))
        {
            throw Invalid("path", text, "valid UTF-8");
        }

        if (NamesUninheritedDescriptor(text))
        {
            throw Usage($"{text} was not passed to this process; sudo closes descriptors");
        }

        return KernelPath.ResolveParents(text);
    }

    public static long ParseBytes(string text) =>
        QuantityParser.ParseBytes(text) ?? throw Invalid("size", text, "a value such as 4096, 4KiB or 4M");

    /// <summary>
    /// Parses a finite number. A comma is rejected, because .NET treats it as a thousands separator and would parse 1,5
    /// as fifteen.
    /// </summary>
    public static double ParseDecimal(string text)
    {
        if (!double.TryParse(text, NumberStyles.Float, provider: null, out double value) || !double.IsFinite(value))
        {
            throw Invalid("number", text, "a value such as 1 or 0.5");
        }

        return value;
    }

    public static int ParseOsd(string text) =>
        OsdManager.ParseId(text) ?? throw Invalid("OSD", text, "an ID such as 3 or osd.3");

    /// <summary>Parses NAME=VALUE pairs.</summary>
    public static KeyValuePair<string, string>[] ParseSettings(string[] pairs) => [.. pairs.Select(ParseSetting)];

    public static AdminException Usage(string message) => new(ErrorCode.Usage, message);

    /// <summary>Creates an argument that accepts one of two words, and whose value is true for the first.</summary>
    public static Parameter<bool> Switch(string name, string description, string on, string off)
    {
        bool Parse(string text)
        {
            if (text != on && text != off)
            {
                throw Invalid(name, text, $"{on} or {off}");
            }

            return text == on;
        }

        // The parser would let a Boolean argument be left out, and then choose the second word.
        Parameter<bool> choice = Value(name, description, Parse);
        choice.Configure(
            argument => argument.Arity = ArgumentArity.ExactlyOne,
            option => option.Arity = ArgumentArity.ExactlyOne
        );
        return choice;
    }

    public static AdminException Invalid(string what, string text, string expected) =>
        Usage($"invalid {what} '{text}': expected {expected}");

    private static TimeSpan ParseDuration(string text) =>
        QuantityParser.ParseDuration(text) ?? throw Invalid("duration", text, "a value such as 500ms, 10s, 5m or 2h");

    private static KeyValuePair<string, string> ParseSetting(string pair)
    {
        string[] parts = pair.Split('=', 2);
        if (parts.Length != 2 || parts[0].Length == 0)
        {
            throw Invalid("setting", pair, "NAME=VALUE");
        }

        return KeyValuePair.Create(parts[0].Trim(), parts[1].Trim());
    }

    /// <summary>Whether a path such as /dev/fd/63 names a descriptor that the parent process did not pass on.</summary>
    private static bool NamesUninheritedDescriptor(string path)
    {
        if (Path.GetDirectoryName(path) is not ("/dev/fd" or "/proc/self/fd"))
        {
            return false;
        }

        return int.TryParse(Path.GetFileName(path), out int descriptor) && !StandardOutput.IsInherited(descriptor);
    }

    private static Parameter<T> Create<T>(string usage, string description, Func<string[], T>? parse)
    {
        Func<ArgumentResult, T>? parser = null;
        if (parse is not null)
        {
            parser = result => ParseOrAddError(result, parse);
        }

        bool isOption = usage[0] == '-';
        return isOption ? CreateOption(usage, description, parser) : CreateArgument(usage, description, parser);
    }

    private static Parameter<T> CreateArgument<T>(string name, string description, Func<ArgumentResult, T>? parser)
    {
        Argument<T> argument = new(name) { Description = description, CustomParser = parser };
        return new Parameter<T>([argument], cli => cli.Parsed.GetValue(argument)!);
    }

    private static Parameter<T> CreateOption<T>(string usage, string description, Func<ArgumentResult, T>? parser)
    {
        // In "--pool -p NAME", the words with a dash are the name and its aliases, and the rest names the value.
        string[] names = [.. usage.Split(' ').TakeWhile(static word => word[0] == '-')];
        int namesLength = string.Join(' ', names).Length;
        string valueName = usage[namesLength..].Trim();

        Option<T> option = new(names[0], names[1..])
        {
            Description = description,
            CustomParser = parser,
            HelpName = valueName.Length > 0 ? valueName : null,
        };
        return new Parameter<T>([option], cli => cli.Parsed.GetValue(option)!);
    }

    /// <summary>Runs a parser, and turns its exception into a parse error of the command line.</summary>
    private static T ParseOrAddError<T>(ArgumentResult result, Func<string[], T> parse)
    {
        try
        {
            string[] texts = [.. result.Tokens.Select(static token => token.Value)];
            return parse(texts);
        }
        catch (Exception e) when (e is AdminException or IOException)
        {
            result.AddError(e.Message);
            return default!;
        }
    }
}

using System.Globalization;
using Cairn.Admin;
using Cairn.Admin.Osds;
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

    public static Parameter<string> Text(string usage, string description) => Create<string>(usage, description, null);

    /// <summary>Creates a parameter that names a local file or directory.</summary>
    public static Parameter<string> LocalPath(string usage, string description) =>
        Value(usage, description, ParseLocalPath);

    /// <summary>Creates an argument that takes one or more values, or an option that can be repeated.</summary>
    public static Parameter<string[]> Texts(string usage, string description) =>
        Values(usage, description, static texts => texts);

    public static Parameter<bool> Flag(string usage, string description) => Create<bool>(usage, description, null);

    public static Parameter<bool> Force(string description) => Flag("--force", description);

    public static Parameter<bool> Confirm(string consequence) => Flag("--yes-i-really-mean-it", consequence);

    /// <param name="parse">
    /// If null, the parser's own conversion is used, which supports numbers, enums and UUIDs.
    /// </param>
    public static Parameter<T> Value<T>(string usage, string description, Func<string, T>? parse = null) =>
        Create<T>(usage, description, parse is null ? null : texts => parse(texts[0]));

    /// <inheritdoc cref="Texts"/>
    public static Parameter<T> Values<T>(string usage, string description, Func<string[], T> parse)
    {
        Parameter<T> list = Create(usage, description, parse)
            .Configure(a => a.Arity = ArgumentArity.OneOrMore, o => o.Arity = ArgumentArity.OneOrMore);
        return new(list.Symbols, cli => cli.IsSpecified(list) ? list.Get(cli) : parse([]));
    }

    public static Parameter<T> Combine<T>(Parameter[] parts, Func<Invocation, T> get) =>
        new([.. parts.SelectMany(static p => p.Symbols)], get);

    /// <summary>
    /// Creates an option that accepts a duration such as "10s", "500ms", "5m" or "2h". A bare number means seconds.
    /// </summary>
    public static Parameter<TimeSpan> Duration(string name, string description, string defaultText = "0")
    {
        var given = Value<TimeSpan?>($"{name} TIME", description, static text =>
            QuantityParser.ParseDuration(text)
            ?? throw Invalid("duration", text, "a value such as 500ms, 10s, 5m or 2h")
        );
        return Combine([given], cli => given.Get(cli) ?? QuantityParser.ParseDuration(defaultText)!.Value);
    }

    /// <summary>Creates an option that accepts a size of at least one byte, such as "4KiB", "4M" or "4096".</summary>
    public static Parameter<long> Bytes(string name, string description, string defaultText, long max) =>
        Value($"{name} BYTES", $"{description} Default: {defaultText}.", text =>
                ParseBytes(text) is >= 1 and var bytes && bytes <= max
                    ? bytes
                    : throw Usage($"{name} must be between 1 byte and {FormatBytes(max)}")
            )
            .Default(QuantityParser.ParseBytes(defaultText)!.Value);

    public static Parameter<int> Integer(
        string usage,
        string description,
        int defaultValue,
        int min,
        int max = int.MaxValue
    ) =>
        Value(usage, description, text =>
                int.TryParse(text, NumberStyles.None, null, out int number) && number >= min && number <= max
                    ? number
                    : throw Usage(
                        $"invalid value '{text}' for {usage.Split(' ')[0]}: expected {(max == int.MaxValue ? $"at least {min}" : $"{min} to {max}")}"
                    )
            )
            .Default(defaultValue);

    /// <summary>Rejects paths that would lead .NET to a file that the user does not mean.</summary>
    public static string ParseLocalPath(string text) =>
        text.Length == 0 ? throw Usage("a path must not be empty")
        : text.Contains('\uFFFD', StringComparison.Ordinal) ? throw Invalid("path", text, "valid UTF-8")
        : Path.GetDirectoryName(text) is "/dev/fd" or "/proc/self/fd"
        && int.TryParse(Path.GetFileName(text), out int descriptor)
        && !StandardOutput.IsInherited(descriptor)
            ? throw Usage($"{text} was not passed to this process; sudo closes descriptors")
        : KernelPath.ResolveParents(text);

    public static long ParseBytes(string text) =>
        QuantityParser.ParseBytes(text) ?? throw Invalid("size", text, "a value such as 4096, 4KiB or 4M");

    /// <summary>
    /// A comma is rejected, because .NET treats it as a thousands separator and would parse 1,5 as fifteen.
    /// </summary>
    public static double ParseDecimal(string text) =>
        double.TryParse(text, NumberStyles.Float, null, out double value) && double.IsFinite(value)
            ? value
            : throw Invalid("number", text, "a value such as 1 or 0.5");

    public static int ParseOsd(string text) =>
        OsdManager.ParseId(text) ?? throw Invalid("OSD", text, "an ID such as 3 or osd.3");

    public static KeyValuePair<string, string>[] ParseSettings(string[] pairs) =>
        [
            .. pairs.Select(static pair =>
                pair.Split('=', 2) is [{ Length: > 0 } name, var value]
                    ? KeyValuePair.Create(name.Trim(), value.Trim())
                    : throw Invalid("setting", pair, "NAME=VALUE")
            ),
        ];

    public static AdminException Usage(string message) => new(ErrorCode.Usage, message);

    public static AdminException Invalid(string what, string text, string expected) =>
        Usage($"invalid {what} '{text}': expected {expected}");

    private static Parameter<T> Create<T>(string usage, string description, Func<string[], T>? parse)
    {
        Func<System.CommandLine.Parsing.ArgumentResult, T>? parser = parse is null
            ? null
            : result =>
            {
                try
                {
                    return parse([.. result.Tokens.Select(static t => t.Value)]);
                }
                catch (Exception e) when (e is AdminException or IOException)
                {
                    result.AddError(e.Message);
                    return default!;
                }
            };
        if (usage[0] != '-')
        {
            Argument<T> argument = new(usage) { Description = description, CustomParser = parser };
            return new([argument], cli => cli.Parsed.GetValue(argument)!);
        }

        string[] names = [.. usage.Split(' ').TakeWhile(static word => word[0] == '-')];
        Option<T> option = new(names[0], names[1..]) { Description = description, CustomParser = parser };
        option.HelpName = usage[string.Join(' ', names).Length..].Trim() is { Length: > 0 } value ? value : null;
        return new([option], cli => cli.Parsed.GetValue(option)!);
    }
}

using System.CommandLine;
using System.CommandLine.Parsing;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Daemons;

/// <summary>The command-line options that the daemons share. Each daemon adds those that apply to it.</summary>
public sealed class DaemonOptions
{
    public Option<string> Conf { get; } =
        new("--conf", "-c")
        {
            Description = "Configuration file. $CAIRN_CONF changes the default.",
            DefaultValueFactory = static _ => ConfigFileLocator.FindForDaemon(),
        };

    public Option<string[]> Set { get; } =
        new("--set") { Description = "Override a configuration option (NAME=VALUE)." };

    public Option<string> TlsDirectory { get; } =
        new("--tls-dir") { Description = "Directory with ca.crt and the service's key, if not the configured one." };

    public Option<string> StateDirectory { get; } =
        new("--state-dir")
        {
            Description =
                "Directory for state that survives a restart, such as crash reports. No other process may use it.",
        };

    public Option<HostPort[]> Metrics { get; } = CreateAddressOption("--metrics", "Serve Prometheus metrics there.");

    public static Option<HostPort[]> CreateAddressOption(string name, string description) =>
        CreateListOption(name, "ADDRESS:PORT", description, HostPort.Parse);

    /// <summary>Creates an option that can be repeated.</summary>
    /// <param name="name">The name of the option.</param>
    /// <param name="form">The syntax of a value, for the help text and for error messages.</param>
    /// <param name="description">The help text.</param>
    /// <param name="parse">Parses one value, or throws a <see cref="FormatException"/>.</param>
    public static Option<T[]> CreateListOption<T>(
        string name,
        string form,
        string description,
        Func<string, T> parse
    ) =>
        new(name)
        {
            Description = $"{description} Can be repeated.",
            HelpName = form,
            CustomParser = result => ParseList(result, parse, $"Invalid {name}: expected {form}."),
        };

    /// <summary>Loads an entity's configuration from the file and the overrides on the command line.</summary>
    /// <param name="forced">Options that override all others.</param>
    /// <exception cref="ConfigException">The file cannot be read, or an option is invalid.</exception>
    public CairnConfig LoadConfig(
        ParseResult arguments,
        string entity,
        params IEnumerable<KeyValuePair<string, string>> forced
    )
    {
        string[] assignments = arguments.GetValue(Set) ?? [];
        List<KeyValuePair<string, string>> overrides = [.. assignments.Select(ParseAssignment)];

        string? tlsDirectory = arguments.GetValue(TlsDirectory);
        if (tlsDirectory is not null)
        {
            overrides.Add(KeyValuePair.Create("tls_dir", tlsDirectory));
        }

        overrides.AddRange(forced);
        return KnownOptions.LoadConfig(arguments.GetRequiredValue(Conf), entity, overrides);
    }

    /// <summary>Returns the values of <see cref="Conf"/> and <see cref="Set"/> as arguments for a child process.</summary>
    public string[] FormatConfigArguments(ParseResult arguments)
    {
        List<string> formatted = [Conf.Name, arguments.GetRequiredValue(Conf)];
        foreach (string assignment in arguments.GetValue(Set) ?? [])
        {
            formatted.AddRange(Set.Name, assignment);
        }

        return [.. formatted];
    }

    private static KeyValuePair<string, string> ParseAssignment(string text)
    {
        int equals = text.IndexOf('=', StringComparison.Ordinal);
        if (equals <= 0)
        {
            throw new ConfigException(ErrorCode.ConfigSyntax, $"invalid --set value '{text}': expected NAME=VALUE");
        }

        return KeyValuePair.Create(text[..equals], text[(equals + 1)..]);
    }

    private static T[] ParseList<T>(ArgumentResult result, Func<string, T> parse, string errorMessage)
    {
        try
        {
            return [.. result.Tokens.Select(token => parse(token.Value))];
        }
        catch (FormatException)
        {
            result.AddError(errorMessage);
            return [];
        }
    }
}

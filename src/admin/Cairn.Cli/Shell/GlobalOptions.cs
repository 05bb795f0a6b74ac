using System.CommandLine.Parsing;

namespace Cairn.Cli.Shell;

/// <summary>The options that every command accepts.</summary>
internal static class GlobalOptions
{
    public static readonly Option<string?> Conf = new("--conf", "-c")
    {
        Description =
            "Cluster configuration file. Default: $CAIRN_CONF, then a running dev cluster, then /etc/cairn/cairn.conf.",
        HelpName = "FILE",
        Recursive = true,
    };

    public static readonly Option<OutputFormat> Format = new("--format", "-f")
    {
        Description = "Output format.",
        HelpName = "plain|json",
        Recursive = true,
        CustomParser = ParseFormat,
    };

    public static readonly Option<string?> Id = new("--id")
    {
        Description =
            "Authenticate with the certificate of client.ID. Default: $CAIRN_ID, then admin, then this host's name.",
        HelpName = "ID",
        Recursive = true,
    };

    public static readonly Option<string?> As = new("--as")
    {
        Description =
            "Act for this client, with its capabilities. Requires the mon capability 'profile gateway user=CLIENT'.",
        HelpName = "CLIENT",
        Recursive = true,
    };

    public static readonly Option<string[]> Set = new("--option", "-o")
    {
        Description = "Override a configuration option. Can be repeated.",
        HelpName = "NAME=VALUE",
        Recursive = true,
    };

    public static IEnumerable<Option> All => [Conf, Format, Id, As, Set];

    private static OutputFormat ParseFormat(ArgumentResult result)
    {
        if (result.Tokens is [var token] && TryParseFormat(token.Value, out OutputFormat format))
        {
            return format;
        }

        string given = string.Join(' ', result.Tokens.Select(static token => token.Value));
        result.AddError($"invalid value '{given}' for --format: expected 'plain' or 'json'");
        return OutputFormat.Plain;
    }

    private static bool TryParseFormat(string text, out OutputFormat format)
    {
        string name = text == "json-pretty" ? "json" : text;

        // Enum.TryParse also accepts any number, which is not a valid format.
        bool isNumber = int.TryParse(text, out _);
        return Enum.TryParse(name, ignoreCase: true, out format) && !isNumber;
    }
}

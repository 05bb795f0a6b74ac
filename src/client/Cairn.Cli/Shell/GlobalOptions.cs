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
        CustomParser = result =>
            result.Tokens is [{ Value: var text }]
            && Enum.TryParse(text == "json-pretty" ? "json" : text, ignoreCase: true, out OutputFormat format)
            && !int.TryParse(text, out _)
                ? format
                : AddError(
                    result,
                    $"invalid value '{string.Join(' ', result.Tokens.Select(t => t.Value))}' for --format: expected 'plain' or 'json'"
                ),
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

    private static OutputFormat AddError(System.CommandLine.Parsing.ArgumentResult result, string message)
    {
        result.AddError(message);
        return OutputFormat.Plain;
    }
}

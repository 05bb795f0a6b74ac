namespace Cairn.Cli.Shell;

/// <summary>Parses NAME=VALUE pairs from the command line.</summary>
internal static class SettingParser
{
    public static IReadOnlyList<KeyValuePair<string, string>> Parse(IEnumerable<string> pairs) => [.. pairs.Select(Parse)];

    private static KeyValuePair<string, string> Parse(string pair)
    {
        int equals = pair.IndexOf('=', StringComparison.Ordinal);
        return equals > 0
            ? new(pair[..equals].Trim(), pair[(equals + 1)..].Trim())
            : throw new CliException(ErrorCode.Usage, $"invalid setting '{pair}': expected NAME=VALUE");
    }
}

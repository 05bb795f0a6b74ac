namespace Cairn.Cli.Shell;

/// <summary>
/// Accepts the former names of renamed commands and options, so that existing scripts still work. The parser's own aliases are not used,
/// because they appear in help and in completions.
/// </summary>
internal static class DeprecatedNames
{
    private static readonly (string Former, string Current)[] Renames =
    [
        ("clean", "cleanup"), ("keep", "schedule"), ("release", "break-lock"),
        ("--for", "--ttl"), ("--into", "--output-dir"), ("--keep", "--retention"), ("--past", "--historic"), ("--past", "--last"),
        ("--seconds", "--duration"), ("--take", "--break-lock"), ("--what", "--type"), ("--who", "--entity"),
    ];

    /// <summary>Replaces a former name only where the command that precedes it has a subcommand or option with the current name.</summary>
    public static string[] Translate(RootCommand root, string[] args, ParserConfiguration configuration)
    {
        string[] translated = [.. args];
        for (int at = 0; at < args.Length && args[at] != "--"; at++)
        {
            string name = args[at].Split('=')[0];
            foreach ((string former, string current) in Renames.Where(r => r.Former == name))
            {
                Command command = root.Parse(translated[..at], configuration).CommandResult.Command;
                if (command.Children.Any(c => c.Name == current))
                {
                    translated[at] = current + args[at][former.Length..];
                }
            }
        }

        return translated;
    }
}

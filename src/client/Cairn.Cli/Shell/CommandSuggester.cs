namespace Cairn.Cli.Shell;

/// <summary>Suggests what a user may have meant by an unknown command.</summary>
internal static class CommandSuggester
{
    /// <returns>The error message and the command group that was searched, or null if all commands are known.</returns>
    public static (string Message, string Group)? DescribeUnknownCommand(ParseResult parsed, string[] args)
    {
        if (parsed.UnmatchedTokens.FirstOrDefault(static t => !t.StartsWith('-')) is not { } unknown)
        {
            return null;
        }

        Command group = parsed.RootCommandResult.Command;
        List<string> path = [];
        string[] words = [.. args.Where(static a => !a.StartsWith('-'))];
        int at = 0;
        for (; at < words.Length && words[at] != unknown; at++)
        {
            if (FindSubcommand(group, words[at]) is { } next)
            {
                group = next;
                path.Add(next.Name);
            }
        }

        if (group.Subcommands.Count == 0)
        {
            return null; // The token is an extra argument, not a command.
        }

        string[] candidates =
        [
            .. FindCandidates(parsed.RootCommandResult.Command, group, path, unknown)
                .Select(static m => $"'cairn {m}'"),
        ];
        string suggestion = candidates.Length == 0 ? "" : $"; did you mean {string.Join(" or ", candidates)}?";
        return (
            $"unknown command '{string.Join(' ', [.. path, unknown])}'{suggestion}",
            string.Join(' ', ["cairn", .. path])
        );
    }

    private static Command? FindSubcommand(Command group, string word) =>
        group.Subcommands.FirstOrDefault(c => c.Name == word || c.Aliases.Contains(word));

    private static IEnumerable<string> FindCandidates(Command root, Command group, List<string> path, string unknown)
    {
        int maxDistance = unknown.Length < 4 ? 1 : 2; // Two swapped letters count as two edits.
        string[] near =
        [
            .. group.Subcommands.Select(static c => c.Name).Where(n => GetEditDistance(n, unknown) <= maxDistance),
        ];
        return near.Length > 0
            ? near.OrderBy(n => GetEditDistance(n, unknown)).Take(2).Select(n => string.Join(' ', [.. path, n]))
            : EnumerateCommandPaths(root, "").Where(p => p.EndsWith($" {unknown}", StringComparison.Ordinal)).Take(3);
    }

    private static IEnumerable<string> EnumerateCommandPaths(Command group, string path) =>
        group.Subcommands.SelectMany(c =>
            EnumerateCommandPaths(c, $"{path} {c.Name}".TrimStart()).Prepend($"{path} {c.Name}".TrimStart())
        );

    /// <summary>
    /// Computes the edit distance: the number of insertions, deletions and substitutions that turn one word into the
    /// other.
    /// </summary>
    internal static int GetEditDistance(string from, string to)
    {
        int[] row = [.. Enumerable.Range(0, to.Length + 1)];
        for (int i = 1; i <= from.Length; i++)
        {
            int diagonal = row[0];
            row[0] = i;
            for (int j = 1; j <= to.Length; j++)
            {
                int changed = diagonal + (from[i - 1] == to[j - 1] ? 0 : 1);
                diagonal = row[j];
                row[j] = Math.Min(changed, Math.Min(row[j], row[j - 1]) + 1);
            }
        }

        return row[^1];
    }
}

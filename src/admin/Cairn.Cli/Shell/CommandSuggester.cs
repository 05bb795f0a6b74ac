namespace Cairn.Cli.Shell;

/// <summary>Suggests what a user may have meant by an unknown command.</summary>
internal static class CommandSuggester
{
    private const int MaxSimilarNames = 2;
    private const int MaxMatchesInOtherGroups = 3;

    /// <summary>
    /// The length from which a word may have two typos instead of one. Two swapped letters count as two.
    /// </summary>
    private const int MinLengthForTwoEdits = 4;

    /// <summary>Builds the error for a mistyped command, with suggestions for what the user may have meant.</summary>
    /// <returns>The error, with the command group that was searched, or null if all commands are known.</returns>
    public static UsageError? DescribeUnknownCommand(ParseResult parsed, string[] args)
    {
        string? unknown = parsed.UnmatchedTokens.FirstOrDefault(static token => !token.StartsWith('-'));
        if (unknown is null)
        {
            return null;
        }

        Command root = parsed.RootCommandResult.Command;
        (Command group, List<string> path) = FindGroup(root, args, unknown);
        if (group.Subcommands.Count == 0)
        {
            return null; // The token is an extra argument, not a command.
        }

        string typed = string.Join(' ', [.. path, unknown]);
        string suggestion = FormatSuggestion(root, group, path, unknown);
        string groupPath = string.Join(' ', ["cairn", .. path]);
        return new UsageError([$"unknown command '{typed}'{suggestion}"], groupPath);
    }

    /// <summary>Returns "; did you mean ...?" for an unknown word, or nothing if no command resembles it.</summary>
    private static string FormatSuggestion(Command root, Command group, List<string> path, string unknown)
    {
        // The word is probably a typo. If no command of this group resembles it, it may belong to another group.
        string[] candidates = FindSimilarSubcommands(group, path, unknown);
        if (candidates.Length == 0)
        {
            candidates = FindInOtherGroups(root, unknown);
        }

        if (candidates.Length == 0)
        {
            return "";
        }

        string alternatives = string.Join(" or ", candidates.Select(static candidate => $"'cairn {candidate}'"));
        return $"; did you mean {alternatives}?";
    }

    /// <summary>
    /// Follows the words before the unknown one, and returns the command that they select and its path.
    /// </summary>
    private static (Command Group, List<string> Path) FindGroup(Command root, string[] args, string unknown)
    {
        Command group = root;
        List<string> path = [];
        IEnumerable<string> words = args.Where(static arg => !arg.StartsWith('-'));
        foreach (string word in words.TakeWhile(word => word != unknown))
        {
            Command? subcommand = FindSubcommand(group, word);
            if (subcommand is not null)
            {
                group = subcommand;
                path.Add(subcommand.Name);
            }
        }

        return (group, path);
    }

    private static Command? FindSubcommand(Command group, string word) =>
        group.Subcommands.FirstOrDefault(c => c.Name == word || c.Aliases.Contains(word));

    /// <summary>Returns the paths of the group's commands that are spelled almost like the word, best first.</summary>
    private static string[] FindSimilarSubcommands(Command group, List<string> path, string unknown)
    {
        int maxDistance = unknown.Length < MinLengthForTwoEdits ? 1 : 2;
        IEnumerable<string> names = group.Subcommands.Select(static command => command.Name);
        IEnumerable<string> closest = names
            .Where(name => GetEditDistance(name, unknown) <= maxDistance)
            .OrderBy(name => GetEditDistance(name, unknown))
            .Take(MaxSimilarNames);
        return [.. closest.Select(name => string.Join(' ', [.. path, name]))];
    }

    /// <summary>Returns the paths of commands that have exactly this name in some group.</summary>
    private static string[] FindInOtherGroups(Command root, string unknown)
    {
        IEnumerable<string> allPaths = EnumerateCommandPaths(root, "");
        IEnumerable<string> matches = allPaths.Where(path => path.EndsWith($" {unknown}", StringComparison.Ordinal));
        return [.. matches.Take(MaxMatchesInOtherGroups)];
    }

    private static IEnumerable<string> EnumerateCommandPaths(Command group, string groupPath)
    {
        foreach (Command command in group.Subcommands)
        {
            string path = $"{groupPath} {command.Name}".TrimStart();
            yield return path;

            foreach (string descendant in EnumerateCommandPaths(command, path))
            {
                yield return descendant;
            }
        }
    }

    /// <summary>
    /// Computes the edit distance: the number of insertions, deletions and substitutions that turn one word into the
    /// other.
    /// </summary>
    internal static int GetEditDistance(string from, string to)
    {
        // The table of distances is computed one row at a time. Element j of row i is the distance between from[..i]
        // and to[..j]. In row 0, that distance is j insertions.
        int[] previousRow = [.. Enumerable.Range(0, to.Length + 1)];
        for (int i = 1; i <= from.Length; i++)
        {
            int[] row = new int[to.Length + 1];
            row[0] = i;
            for (int j = 1; j <= to.Length; j++)
            {
                bool isSameLetter = from[i - 1] == to[j - 1];
                int bySubstitution = previousRow[j - 1] + (isSameLetter ? 0 : 1);
                int byDeletion = previousRow[j] + 1;
                int byInsertion = row[j - 1] + 1;
                row[j] = Math.Min(bySubstitution, Math.Min(byDeletion, byInsertion));
            }

            previousRow = row;
        }

        return previousRow[^1];
    }
}

using System.CommandLine;

namespace Cairn.Cli.Shell;

/// <summary>Suggests what a user may have meant by an unknown command.</summary>
internal static class Suggestions
{
    /// <returns>A sentence, and the group in which the command was looked for; null if all commands are known.</returns>
    public static (string Message, string Group)? OfUnknown(ParseResult parsed, string[] args)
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
            if (Find(group, words[at]) is { } next)
            {
                group = next;
                path.Add(next.Name);
            }
        }

        if (group.Subcommands.Count == 0)
        {
            return null; // An argument too many.
        }

        string[] meant = [.. Meant(parsed.RootCommandResult.Command, group, path, unknown).Select(static m => $"'cairn {m}'")];
        string question = meant.Length == 0 ? "" : $": did you mean {string.Join(" or ", meant)}?";
        return ($"there is no command '{string.Join(' ', [.. path, unknown])}'{question}", string.Join(' ', ["cairn", .. path]));
    }

    private static Command? Find(Command group, string word) =>
        group.Subcommands.FirstOrDefault(c => c.Name == word || c.Aliases.Contains(word));

    private static IEnumerable<string> Meant(Command root, Command group, List<string> path, string unknown)
    {
        int most = unknown.Length < 4 ? 1 : 2; // Two swapped letters count as two edits.
        string[] near = [.. group.Subcommands.Select(static c => c.Name).Where(n => Distance(n, unknown) <= most)];
        return near.Length > 0
            ? near.OrderBy(n => Distance(n, unknown)).Take(2).Select(n => string.Join(' ', [.. path, n]))
            : All(root, "").Where(p => p.EndsWith($" {unknown}", StringComparison.Ordinal)).Take(3);
    }

    private static IEnumerable<string> All(Command group, string path) =>
        group.Subcommands.SelectMany(c => All(c, $"{path} {c.Name}".TrimStart()).Prepend($"{path} {c.Name}".TrimStart()));

    /// <summary>The edit distance: how many letters to add, drop or replace to turn one word into the other.</summary>
    internal static int Distance(string from, string to)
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

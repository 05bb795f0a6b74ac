using System.CommandLine;

namespace Cairn.Cli.Shell;

/// <summary>`cairn complete`: called by the shell completion scripts when the user presses Tab.</summary>
internal static class CompleteCommand
{
    public static Command Create(Func<RootCommand> root)
    {
        Argument<string> line = new("line") { Description = "Command line up to the cursor." };
        Command complete = new Command("complete", "List the possible completions of a command line.") { line }.WithAction((cli, _) =>
        {
            foreach (string word in GetCompletions(root(), cli.Get(line)))
            {
                cli.Output.WriteLine(word);
            }

            return Task.CompletedTask;
        });
        complete.Hidden = true;
        return complete;
    }

    /// <summary>Lists matching commands and values. Options are listed only after the user has started typing one.</summary>
    internal static IEnumerable<string> GetCompletions(RootCommand root, string line)
    {
        int start = line.LastIndexOf(' ') + 1;
        string word = line[start..];
        if (line.IndexOf(' ', StringComparison.Ordinal) is var firstSpace and >= 0)
        {
            // A bare "--" would be parsed as the end of the options.
            string typed = line[(firstSpace + 1)..start] + (word == "--" ? "-" : word);
            return root.Parse(typed).GetCompletions(typed.Length).Select(static c => c.Label).Distinct()
                .Where(c => c.StartsWith(word, StringComparison.Ordinal) && (c[0] is '-' or '/') == word.StartsWith('-'));
        }

        return [];
    }
}

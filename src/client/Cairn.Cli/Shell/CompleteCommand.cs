using System.CommandLine;

namespace Cairn.Cli.Shell;

/// <summary>`cairn complete`: what the shells' completion asks when somebody presses Tab.</summary>
internal static class CompleteCommand
{
    public static Command Create(Func<RootCommand> root)
    {
        Argument<string> line = new("line") { Description = "What was typed, up to the cursor." };
        Command complete = new Command("complete", "Lists what may stand where a command line ends.") { line }.Runs((cli, _) =>
        {
            foreach (string word in Of(root(), cli.Get(line)))
            {
                cli.Output.WriteLine(word);
            }

            return Task.CompletedTask;
        });
        complete.Hidden = true;
        return complete;
    }

    /// <summary>Lists commands and values. Options are listed only once the user has begun to type one.</summary>
    internal static IEnumerable<string> Of(RootCommand root, string line)
    {
        int start = line.LastIndexOf(' ') + 1;
        string word = line[start..];
        if (line.IndexOf(' ', StringComparison.Ordinal) is var program and >= 0)
        {
            // Two dashes alone would end the options.
            string typed = line[(program + 1)..start] + (word == "--" ? "-" : word);
            return root.Parse(typed).GetCompletions(typed.Length).Select(static c => c.Label).Distinct()
                .Where(c => c.StartsWith(word, StringComparison.Ordinal) && (c[0] is '-' or '/') == word.StartsWith('-'));
        }

        return [];
    }
}

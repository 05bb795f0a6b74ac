namespace Cairn.Maps.Stats;

/// <summary>Renders remedies for the command line, the console and the health guide.</summary>
public static class RemedyFormatter
{
    /// <summary>
    /// Returns a line such as "Replace osd.3, if its disk is permanently lost [reduces redundancy]".
    /// </summary>
    public static string FormatHeading(Remedy remedy)
    {
        string condition = remedy.Condition is null ? "" : $", if {remedy.Condition.Text}";
        string risk = remedy.Risk switch
        {
            RemedyRisk.None => "",
            RemedyRisk.InterruptsIo => " [interrupts I/O]",
            RemedyRisk.ReducesRedundancy => " [reduces redundancy]",
            _ => " [LOSES DATA]",
        };
        return $"{remedy.Title}{condition}{risk}";
    }

    /// <summary>Returns the steps as lines. Those that are typed into a shell begin with "$ ".</summary>
    public static IEnumerable<string> FormatSteps(Remedy remedy)
    {
        foreach (RemedyStep step in remedy.Steps)
        {
            string commandLine = FormatCommandLine(step);
            if (step.Description.Length > 0)
            {
                yield return step.Description + (commandLine.Length > 0 ? ":" : ".");
            }

            if (commandLine.Length > 0)
            {
                yield return $"$ {commandLine}";
            }
        }
    }

    /// <summary>Returns what to type into a shell for a step, or an empty string if it has no command.</summary>
    public static string FormatCommandLine(RemedyStep step)
    {
        if (step.Command is null)
        {
            return step.Task?.ShellCommand ?? "";
        }

        // Clients choose some of these names, so none may be interpreted by the shell.
        return string.Join(' ', ["cairn", .. GetWords(step.Command).Select(Quote)]);
    }

    /// <summary>Returns the arguments with which `cairn` is started for a command.</summary>
    public static string[] GetWords(RemedyCommand command)
    {
        List<string> values = [];
        List<string> options = [];
        foreach (RemedyArgument argument in command.Arguments)
        {
            if (argument.Option.Length == 0)
            {
                values.Add(argument.Value);
                continue;
            }

            options.Add(argument.Option);
            if (argument.Value.Length > 0)
            {
                options.Add(argument.Value);
            }
        }

        // A value that starts with a dash would be parsed as an option, unless it follows "--".
        string[] name = command.Name.Split(' ');
        bool needsSeparator = values.Any(static value => value.StartsWith('-'));
        return needsSeparator ? [.. name, .. options, "--", .. values] : [.. name, .. values, .. options];
    }

    /// <summary>Quotes a word, if that is needed for a shell to pass it on unchanged.</summary>
    public static string Quote(string word)
    {
        if (word.Length > 0 && word.All(IsSafeInShell))
        {
            return word;
        }

        string escaped = word.Replace("'", @"'\''", StringComparison.Ordinal);
        return $"'{escaped}'";
    }

    private static bool IsSafeInShell(char character) =>
        char.IsAsciiLetterOrDigit(character) || "+,-./:=@_".Contains(character, StringComparison.Ordinal);
}

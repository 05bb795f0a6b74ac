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
        return $"{remedy.Title}{condition}{FormatRisk(remedy.Risk)}";
    }

    /// <summary>
    /// Returns remedies as one clause, for a message that has no room for a list: "run 'cairn operation resume 3', or
    /// run 'cairn operation cancel 3' if you want to undo it".
    /// </summary>
    public static string FormatInline(IEnumerable<Remedy> remedies) =>
        string.Join(", or ", remedies.Select(FormatInline));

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

    private static string FormatRisk(RemedyRisk risk) =>
        risk switch
        {
            RemedyRisk.None => "",
            RemedyRisk.InterruptsIo => " [interrupts I/O]",
            RemedyRisk.ReducesRedundancy => " [reduces redundancy]",
            _ => " [LOSES DATA]",
        };

    private static string FormatInline(Remedy remedy)
    {
        string steps = string.Join(" and then ", remedy.Steps.Select(FormatInline));
        string condition = remedy.Condition is null ? "" : $" if {remedy.Condition.Text}";
        return $"{steps}{condition}{FormatRisk(remedy.Risk)}";
    }

    private static string FormatInline(RemedyStep step)
    {
        string commandLine = FormatCommandLine(step);
        if (step.Description.Length == 0)
        {
            return $"run '{commandLine}'";
        }

        string description = char.ToLowerInvariant(step.Description[0]) + step.Description[1..];
        return commandLine.Length == 0 ? description : $"run '{commandLine}' ({description})";
    }

    private static bool IsSafeInShell(char character) =>
        char.IsAsciiLetterOrDigit(character) || "+,-./:=@_".Contains(character, StringComparison.Ordinal);
}

namespace Cairn.Simulation.Mutants;

/// <summary>
/// A unified diff in <c>patch -p1</c> format, preceded by a line that describes the bug it introduces, and by a line
/// that selects the scenarios. A hunk applies wherever its old lines now are. It must match exactly once, or the mutant
/// needs to be updated.
/// </summary>
public sealed class SourcePatch
{
    private const string ScenariosLabel = "Scenarios: ";

    private readonly List<Hunk> _hunks = [];

    private SourcePatch(string name, string bug, string[] scenarioOptions)
    {
        Name = name;
        Bug = bug;
        ScenarioOptions = scenarioOptions;
    }

    public string Name { get; }

    public string Bug { get; }

    /// <summary>
    /// The options of <c>scripts/soak sim</c> that select the scenarios in which to search for the bug.
    /// </summary>
    public string[] ScenarioOptions { get; }

    public IEnumerable<string> Files => _hunks.Select(static h => h.File).Distinct();

    /// <exception cref="FormatException">The second line does not select the scenarios.</exception>
    public static SourcePatch Read(string path)
    {
        string[] lines = File.ReadAllLines(path);
        if (!lines[1].StartsWith(ScenariosLabel, StringComparison.Ordinal))
        {
            throw new FormatException($"the second line of {path} must start with '{ScenariosLabel}'");
        }

        string[] scenarioOptions = lines[1][ScenariosLabel.Length..].Split(' ');
        if (SoakArguments.Parse(scenarioOptions, out string error) is null)
        {
            throw new FormatException($"the second line of {path} is invalid: {error}");
        }

        var patch = new SourcePatch(Path.GetFileNameWithoutExtension(path), lines[0], scenarioOptions);
        string file = "";
        foreach (string line in lines.Skip(2))
        {
            if (line.StartsWith("+++ b/", StringComparison.Ordinal))
            {
                file = line["+++ b/".Length..];
            }
            else if (line.StartsWith("@@", StringComparison.Ordinal))
            {
                patch._hunks.Add(new Hunk(file, [], []));
            }
            else if (patch._hunks.Count > 0 && line.Length > 0 && !line.StartsWith("---", StringComparison.Ordinal))
            {
                patch._hunks[^1].AddLine(line[0], line[1..]);
            }
        }

        return patch;
    }

    /// <exception cref="InvalidOperationException">A hunk matches nowhere, or in several places.</exception>
    public string Apply(string file, string text)
    {
        foreach (Hunk hunk in _hunks.Where(h => h.File == file))
        {
            text = hunk.Apply(Name, text);
        }

        return text;
    }

    private sealed record Hunk(string File, List<string> Old, List<string> New)
    {
        public void AddLine(char kind, string line)
        {
            if (kind is ' ' or '-')
            {
                Old.Add(line);
            }

            if (kind is ' ' or '+')
            {
                New.Add(line);
            }
        }

        public string Apply(string name, string text)
        {
            string old = string.Join('\n', Old) + "\n";
            int at = text.IndexOf(old, StringComparison.Ordinal);
            if (at < 0)
            {
                throw new InvalidOperationException($"mutant {name} no longer applies to {File}:\n{old}");
            }

            if (text.IndexOf(old, at + 1, StringComparison.Ordinal) >= 0)
            {
                throw new InvalidOperationException($"mutant {name} matches several places in {File}:\n{old}");
            }

            return string.Concat(text.AsSpan(0, at), string.Join('\n', New), "\n", text.AsSpan(at + old.Length));
        }
    }
}

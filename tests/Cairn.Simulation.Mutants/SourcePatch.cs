namespace Cairn.Simulation.Mutants;

/// <summary>
/// A unified diff in <c>patch -p1</c> format, preceded by a line that describes the bug it introduces. A hunk applies wherever its old
/// lines now are. It must match exactly once, or the mutant needs to be updated.
/// </summary>
public sealed class SourcePatch
{
    private readonly List<Hunk> _hunks = [];

    private SourcePatch(string name, string bug)
    {
        Name = name;
        Bug = bug;
    }

    public string Name { get; }

    public string Bug { get; }

    /// <summary>True if only volume scenarios can find the bug, which its name indicates. Null selects the usual mix.</summary>
    public bool? Volumes => Name.Contains("-volume-", StringComparison.Ordinal) ? true : null;

    /// <summary>Whether the bug needs an erasure-coded pool, which its name indicates.</summary>
    public bool IsErasure => Name.Contains("-erasure-", StringComparison.Ordinal);

    /// <summary>Whether the bug needs locks or watches, which its name indicates.</summary>
    public bool IsLeases => Name.StartsWith('l');

    public bool IsBuckets => Name.StartsWith('b');

    public IEnumerable<string> Files => _hunks.Select(static h => h.File).Distinct();

    public static SourcePatch Read(string path)
    {
        string[] lines = File.ReadAllLines(path);
        var patch = new SourcePatch(Path.GetFileNameWithoutExtension(path), lines[0]);
        string file = "";
        foreach (string line in lines.Skip(1))
        {
            if (line.StartsWith("+++ b/", StringComparison.Ordinal))
            {
                file = line[6..];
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
            if (at < 0 || text.IndexOf(old, at + 1, StringComparison.Ordinal) >= 0)
            {
                throw new InvalidOperationException(
                    $"mutant {name} {(at < 0 ? "no longer applies to" : "matches several places in")} {File}:\n{old}");
            }

            return string.Concat(text.AsSpan(0, at), string.Join('\n', New), "\n", text.AsSpan(at + old.Length));
        }
    }
}

namespace Cairn.Simulation.Coverage;

/// <summary>
/// Counts how often notable things occurred: PG states, messages, and core events with their numbers masked.
/// </summary>
public sealed class CoverageCounts
{
    private readonly SortedDictionary<(string Kind, string Name), long> _counts = new(
        Comparer<(string Kind, string Name)>.Create(CompareOrdinal)
    );

    public IEnumerable<(string Kind, string Name, long Count)> Counts =>
        _counts.Select(static c => (c.Key.Kind, c.Key.Name, c.Value));

    public void Count(string kind, string name, long times = 1) =>
        _counts[(kind, name)] = _counts.GetValueOrDefault((kind, name)) + times;

    public void Add(CoverageCounts other)
    {
        foreach (var (kind, name, count) in other.Counts)
        {
            Count(kind, name, count);
        }
    }

    /// <summary>Replaces words that contain a digit, such as IDs, versions and counts, with <c>#</c>.</summary>
    public static string MaskNumbers(string text)
    {
        IEnumerable<string> words = text.Split(' ').Select(static word => word.Any(char.IsAsciiDigit) ? "#" : word);
        return string.Join(' ', words);
    }

    private static int CompareOrdinal((string Kind, string Name) a, (string Kind, string Name) b)
    {
        int byKind = string.CompareOrdinal(a.Kind, b.Kind);
        return byKind != 0 ? byKind : string.CompareOrdinal(a.Name, b.Name);
    }
}

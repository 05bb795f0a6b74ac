using System.Globalization;

namespace Cairn.Simulation.Mutants;

/// <summary>
/// The seed that last exposed each mutant. Some mutants survive hundreds of histories, so a search starts at that seed.
/// It succeeds at once unless the behavior of the product or of the simulator has changed.
/// </summary>
public sealed class KnownSeeds
{
    private readonly string _path;
    private readonly SortedDictionary<string, ulong> _seeds = new(StringComparer.Ordinal);

    public KnownSeeds(string root)
    {
        _path = Path.Combine(root, "tests", "Cairn.Simulation.Mutants", "seeds.txt");
        foreach (string line in File.ReadLines(_path))
        {
            string[] fields = line.Split(' ');
            _seeds.Add(fields[0], ulong.Parse(fields[1], CultureInfo.InvariantCulture));
        }
    }

    public ulong GetFirstSeed(string mutant) => _seeds.GetValueOrDefault(mutant, 1UL);

    public void Record(string mutant, ulong seed)
    {
        _seeds[mutant] = seed;
        File.WriteAllLines(_path, _seeds.Select(static pair => $"{pair.Key} {pair.Value}"));
    }
}

using System.Collections.Frozen;

namespace Cairn.Configuration;

/// <summary>
/// The options that a program can validate and read. Daemons and the command line use <c>KnownOptions.Catalog</c>.
/// </summary>
/// <param name="foreignPrefixes">
/// Prefixes of options that belong to other programs. They are accepted without validation.
/// </param>
public sealed partial class OptionCatalog(IEnumerable<ConfigOption> options, params string[] foreignPrefixes)
{
    private readonly FrozenDictionary<string, ConfigOption> _byName = options.ToFrozenDictionary(static o => o.Name);

    /// <summary>
    /// The catalog of the client library, which shares its configuration file with the daemons but not their options.
    /// </summary>
    public static OptionCatalog ForClients { get; } =
        new(
            DefineCommonOptions().Concat(DefineClientOptions()),
            "mon_",
            "osd_",
            "balancer_",
            "upmap_",
            "crush_",
            "cluster_network",
            "target_max_misplaced_ratio"
        );

    public IEnumerable<ConfigOption> All => _byName.Values.OrderBy(o => o.Name, StringComparer.Ordinal);

    public ConfigOption? Find(string name) => _byName.GetValueOrDefault(NormalizeName(name));

    /// <summary>Normalizes an option name. As in Ceph, spaces, dashes and underscores are equivalent.</summary>
    public static string NormalizeName(string name) => name.Trim().Replace(' ', '_').Replace('-', '_');

    /// <summary>
    /// Returns " (did you mean 'NAME'?)" for the nearest option, or an empty string if none is close.
    /// </summary>
    public string FormatSuggestion(string name, int maxEdits = 2)
    {
        IEnumerable<ConfigOption> similarInLength = All.Where(o => Math.Abs(o.Name.Length - name.Length) <= maxEdits);
        ConfigOption? nearest = similarInLength.MinBy(o => GetEditDistance(o.Name, name));
        if (nearest is null || GetEditDistance(nearest.Name, name) > maxEdits)
        {
            return "";
        }

        return $" (did you mean '{nearest.Name}'?)";
    }

    internal bool HasIgnoredPrefix(string name) =>
        foreignPrefixes.Any(p => name.StartsWith(p, StringComparison.Ordinal));

    /// <summary>Computes the Levenshtein edit distance.</summary>
    private static int GetEditDistance(string source, string target)
    {
        // Cell j of row i is the distance between the first i characters of the source and the first j characters of
        // the target. Each row is computed from the previous one.
        int[] previousRow = [.. Enumerable.Range(0, target.Length + 1)];
        for (int i = 1; i <= source.Length; i++)
        {
            int[] row = new int[target.Length + 1];
            row[0] = i;
            for (int j = 1; j <= target.Length; j++)
            {
                int substitutionCost = source[i - 1] == target[j - 1] ? 0 : 1;
                int bySubstitution = previousRow[j - 1] + substitutionCost;
                int byDeletion = previousRow[j] + 1;
                int byInsertion = row[j - 1] + 1;
                row[j] = Math.Min(bySubstitution, Math.Min(byDeletion, byInsertion));
            }

            previousRow = row;
        }

        return previousRow[target.Length];
    }
}

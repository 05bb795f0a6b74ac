using System.Collections.Immutable;
using System.IO.Hashing;
using System.Text;

namespace Cairn.Monitor.State;

/// <summary>Resolves which options in the central configuration apply to an entity.</summary>
public static class CentralOptionResolver
{
    private const string GlobalSection = "global";

    /// <summary>
    /// Returns the options of <c>global</c>, of the entity's type and of the entity itself, least specific first, so
    /// that later ones override earlier ones.
    /// </summary>
    /// <param name="entity">A name such as "osd.3". If it is empty, the options of all sections are returned.</param>
    public static IEnumerable<KeyValuePair<ConfigKey, string>> GetOptionsForEntity(
        ImmutableSortedDictionary<ConfigKey, string> options,
        string entity
    )
    {
        string type = entity.Split('.')[0];

        bool Applies(string section) => section == GlobalSection || section == type || section == entity;

        return options
            .Where(option => entity.Length == 0 || Applies(option.Key.Section))
            .OrderBy(option => GetSpecificity(option.Key.Section, type));
    }

    /// <summary>
    /// Computes a digest of what <see cref="GetOptionsForEntity"/> returns. A daemon does not need to fetch its options
    /// again while the digest is unchanged.
    /// </summary>
    public static ulong ComputeDigest(ImmutableSortedDictionary<ConfigKey, string> options, string entity)
    {
        IEnumerable<string> lines = GetOptionsForEntity(options, entity)
            .Select(static o => $"{o.Key.Section}/{o.Key.Name}={o.Value}");
        string text = string.Join('\n', lines);
        ulong digest = XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text));

        // The value 0 is reserved for an unknown digest.
        return Math.Max(digest, 1);
    }

    private static int GetSpecificity(string section, string entityType)
    {
        if (section == GlobalSection)
        {
            return 0;
        }

        return section == entityType ? 1 : 2;
    }
}

using System.Collections.Immutable;
using System.IO.Hashing;
using System.Text;

namespace Cairn.Monitor.State;

/// <summary>Resolves which options in the central configuration apply to an entity.</summary>
public static class CentralOptionResolver
{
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
        return options
            .Where(o =>
                entity.Length == 0 || o.Key.Section == "global" || o.Key.Section == type || o.Key.Section == entity
            )
            .OrderBy(o =>
                o.Key.Section == "global" ? 0
                : o.Key.Section == type ? 1
                : 2
            );
    }

    /// <summary>
    /// Computes a digest of what <see cref="GetOptionsForEntity"/> returns. A daemon does not need to fetch its options
    /// again while the digest is unchanged.
    /// </summary>
    public static ulong ComputeDigest(ImmutableSortedDictionary<ConfigKey, string> options, string entity)
    {
        string text = string.Join(
            '\n',
            GetOptionsForEntity(options, entity).Select(static o => $"{o.Key.Section}/{o.Key.Name}={o.Value}")
        );
        return Math.Max(XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text)), 1); // 0 stands for an unknown digest.
    }
}

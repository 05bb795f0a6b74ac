using System.Collections.Immutable;
using System.IO.Hashing;
using System.Text;

namespace Cairn.Monitor.State;

/// <summary>Works out which of the centrally stored options apply to whom.</summary>
public static class CentralOptions
{
    /// <summary>
    /// The options of <c>global</c>, of the entity's type and of itself: the least specific first, so that a later one takes the place of
    /// an earlier.
    /// </summary>
    /// <param name="entity">A name such as "osd.3". If it is empty, the options of all sections are returned.</param>
    public static IEnumerable<KeyValuePair<ConfigKey, string>> For(ImmutableSortedDictionary<ConfigKey, string> options, string entity)
    {
        string type = entity.Split('.')[0];
        return options
            .Where(o => entity.Length == 0 || o.Key.Section == "global" || o.Key.Section == type || o.Key.Section == entity)
            .OrderBy(o => o.Key.Section == "global" ? 0 : o.Key.Section == type ? 1 : 2);
    }

    /// <summary>
    /// A digest of what <see cref="For"/> returns. A daemon need not fetch its options again while the digest stays the same.
    /// </summary>
    public static ulong DigestFor(ImmutableSortedDictionary<ConfigKey, string> options, string entity)
    {
        string text = string.Join('\n', For(options, entity).Select(static o => $"{o.Key.Section}/{o.Key.Name}={o.Value}"));
        return Math.Max(XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text)), 1); // 0 is what an older release sends.
    }
}

using Cairn.Buckets.Index;

namespace Cairn.Buckets.Maintenance;

/// <summary>Orders the listings of several prefixes, so that they return each key once and in ascending order.</summary>
public static class PrefixSelector
{
    /// <summary>Returns the prefix to list next, or null if none has keys after the given one.</summary>
    /// <param name="prefixes">They can be in any order, and can overlap.</param>
    /// <param name="afterKey">The key after which the listing continues, or empty.</param>
    /// <param name="finished">The last prefix that has been listed to its end, or null.</param>
    public static string? FindNext(IEnumerable<string> prefixes, string afterKey, string? finished)
    {
        // A prefix sorts before all longer ones that it covers, so those are never chosen.
        string? next = null;
        foreach (string prefix in prefixes.Where(prefix => HasRemainingKeys(prefix, afterKey, finished)))
        {
            if (next is null || IndexNames.Compare(prefix, next) < 0)
            {
                next = prefix;
            }
        }

        return next;
    }

    private static bool HasRemainingKeys(string prefix, string afterKey, string? finished)
    {
        if (finished is not null)
        {
            bool isCovered = prefix.StartsWith(finished, StringComparison.Ordinal);
            if (isCovered || IndexNames.Compare(prefix, finished) < 0)
            {
                return false;
            }
        }

        return afterKey.StartsWith(prefix, StringComparison.Ordinal) || IndexNames.Compare(prefix, afterKey) > 0;
    }
}

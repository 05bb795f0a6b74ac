using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// Removes a range of omap keys that may be too large for one operation. While the OSD refuses the range as too large,
/// its first keys are listed and removed by name.
/// </summary>
/// <remarks>If the client dies, a prefix of the range has been removed, and the call can be repeated.</remarks>
internal static class OmapRangeRemover
{
    private const int PageKeys = 1000;

    /// <summary>
    /// Removes a range of keys from an object's omap (its key-value map), and returns the object's new version. A range
    /// that is too large for one operation is removed in several.
    /// </summary>
    /// <param name="to">The end of the range, or null for the end of the omap.</param>
    /// <param name="from">The first key of the range, inclusive.</param>
    public static async Task<ObjectVersion> RemoveAsync(
        PoolContext pool,
        string name,
        string from,
        string? to,
        CancellationToken cancellationToken
    )
    {
        while (true)
        {
            try
            {
                ObjectOperation remove = new ObjectOperation().RemoveOmapRange(from, to);
                OperationResult result = await pool.OperateAsync(name, remove, cancellationToken).NoContext();
                return result.Version;
            }
            catch (CairnException e) when (e.Status == CairnStatus.TooLarge)
            {
                // The range has too many keys for one operation, so it is shortened by removing its first keys by name.
                OmapQuery query = new() { After = from, KeysOnly = true };
                OmapPage page = await pool.GetOmapRangeAsync(name, query, PageKeys, cancellationToken).NoContext();

                // The page excludes the key that it starts after, so SelectFirstKeys puts that key in front.
                string[] keys = SelectFirstKeys(new OmapRange(from, to), page);
                await pool.RemoveOmapKeysAsync(name, keys, cancellationToken).NoContext();

                // The next attempt starts here, so that the OSD need not scan the removed keys again.
                from = keys[^1];
            }
        }
    }

    /// <summary>Returns as many of the range's first keys as one operation can remove.</summary>
    /// <param name="page">A listing that starts after the range's first key.</param>
    private static string[] SelectFirstKeys(OmapRange range, OmapPage page)
    {
        // The listing excludes the key that it starts after, but the range includes it.
        IEnumerable<string> candidates = page.Entries.Select(static entry => entry.Key).Prepend(range.From);
        List<string> keys = [];
        long bytes = 0;
        foreach (string key in candidates)
        {
            if (!range.Contains(key))
            {
                break;
            }

            const int ValueBytes = 0; // A removal sends only the key.
            bytes += StepValidator.GetAttributeBytes(key, ValueBytes);
            if (bytes > ObjectLimits.MaxAttributeBytes)
            {
                break;
            }

            keys.Add(key);
        }

        return [.. keys];
    }
}

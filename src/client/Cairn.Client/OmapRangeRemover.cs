using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// Removes a range of omap keys that may be too large for one operation, a page at a time, until the rest fits.
/// </summary>
internal static class OmapRangeRemover
{
    private const int PageKeys = 1000;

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
                return (await pool.OperateAsync(name, remove, cancellationToken).NoContext()).Version;
            }
            catch (CairnException e) when (e.Status == CairnStatus.TooLarge)
            {
                OmapPage page = await pool.GetOmapRangeAsync(
                        name,
                        new OmapQuery { After = from, KeysOnly = true },
                        PageKeys,
                        cancellationToken
                    )
                    .NoContext();
                (OmapRange range, long bytes) = (new(from, to), 0);
                string[] keys =
                [
                    .. page
                        .Entries.Select(static e => e.Key)
                        .Prepend(from)
                        .TakeWhile(key =>
                            range.Contains(key)
                            && (bytes += StepValidator.GetAttributeBytes(key, 0)) <= ObjectLimits.MaxAttributeBytes
                        ),
                ];
                await pool.RemoveOmapKeysAsync(name, keys, cancellationToken).NoContext();
                from = keys[^1]; // Later steps need not pass over the removed keys.
            }
        }
    }
}

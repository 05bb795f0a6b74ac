using Cairn.Buckets.Index;

namespace Cairn.Buckets.Losses;

/// <summary>
/// Finds the shards of all indexes by listing their pool once. Unlike links and hints, that finds a shard whatever else
/// has been lost. It waits while any PG of the pool is inactive.
/// </summary>
internal sealed class IndexDirectory(PoolContext pool)
{
    private List<string>? _names;

    /// <summary>Lists the IDs of an index's shards, apart from the root.</summary>
    public async Task<IEnumerable<string>> ListIdsAsync(ShardMap map, CancellationToken token)
    {
        _names ??= await pool.ListObjectsAsync(token).Select(static listed => listed.Name).ToListAsync(token);

        string prefix = map.GetName(ShardMap.RootId) + ".";
        return _names
            .Where(name => name.StartsWith(prefix, StringComparison.Ordinal))
            .Select(name => name[prefix.Length..]);
    }
}

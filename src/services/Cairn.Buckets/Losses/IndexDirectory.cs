using Cairn.Buckets.Index;

namespace Cairn.Buckets.Losses;

/// <summary>
/// Finds the shards of all indexes by listing their pool once. Unlike links and hints, that finds a shard whatever else
/// has been lost. It waits while any PG of the pool is inactive.
/// </summary>
internal sealed class IndexDirectory(PoolContext pool)
{
    /// <summary>The names of the pool's objects, by what precedes their last dot. For a shard, that is its root.</summary>
    private ILookup<string, string>? _namesByRoot;

    /// <summary>Lists the IDs of an index's shards, apart from the root.</summary>
    public async Task<IEnumerable<string>> ListIdsAsync(ShardMap map, CancellationToken token)
    {
        _namesByRoot ??= await pool.ListObjectsAsync(token)
            .Select(static listed => listed.Name)
            .Where(static name => name.Contains('.', StringComparison.Ordinal))
            .ToLookupAsync(static name => name[..name.LastIndexOf('.')], StringComparer.Ordinal, token);

        string root = map.GetName(ShardMap.RootId);
        return _namesByRoot[root].Select(name => name[(root.Length + 1)..]);
    }
}

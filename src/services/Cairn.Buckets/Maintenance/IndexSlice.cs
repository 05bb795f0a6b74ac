using Cairn.Buckets.Index;

namespace Cairn.Buckets.Maintenance;

/// <summary>Some consecutive entries of a bucket's index.</summary>
/// <param name="Next">The position after which the next slice starts, or null if this is the last one.</param>
internal sealed record IndexSlice(List<IndexItem> Items, string? Next)
{
    /// <summary>Reads the entries of some spaces. The entries of the other spaces cost nothing.</summary>
    /// <param name="after">The position to start after, or empty for the beginning.</param>
    /// <param name="onShardSkipped">See <see cref="IndexCursor.OnShardSkipped"/>.</param>
    public static async Task<IndexSlice> ReadAsync(
        Bucket bucket,
        Space[] spaces,
        string after,
        int maxEntries,
        Action<Exception>? onShardSkipped,
        CancellationToken token
    )
    {
        IndexCursor cursor = new(bucket.Index.Map, spaces, prefix: "", after, maxEntries)
        {
            OnShardSkipped = onShardSkipped,
        };
        List<IndexItem> items = [];
        while (items.Count < maxEntries)
        {
            IndexItem? item = await cursor.NextAsync(token);
            if (item is null)
            {
                return new IndexSlice(items, Next: null);
            }

            items.Add(item);
        }

        return new IndexSlice(items, items[^1].Position);
    }
}

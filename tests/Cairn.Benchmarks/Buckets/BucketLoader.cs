using Cairn.Buckets;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
using Google.Protobuf;

namespace Cairn.Benchmarks.Buckets;

/// <summary>
/// Fills a bucket much faster than requests could, by writing many index entries at once. Shards split as usual.
/// </summary>
internal static class BucketLoader
{
    private const int Batch = 800;

    /// <summary>
    /// Copies the entry of a key, which must be empty or a delete marker, to KEY/0000000000 and so on.
    /// </summary>
    public static async Task FillAsync(string conf, string name, string key, int count)
    {
        await using CairnClient client = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(conf, "client.admin")
        );
        BucketStore store = await BucketStore.OpenAsync(client, new(), default);
        var catalog = await store.Catalog.GetViewAsync();
        var record = await catalog.FindBucketAsync(name, default);
        Bucket bucket = store.Open(record!);
        IndexEntry entry = new() { Object = await bucket.FindAsync(key, null, default) };
        ReadOnlyMemory<byte> raw = entry.ToByteArray();
        ShardMap map = bucket.Index.Map;
        Space space = entry.Object!.IsDeleteMarker ? Space.Marker : Space.Current;

        // Each writer has a range of its own, and soon a shard of its own.
        await Task.WhenAll(Enumerable.Range(0, count).Chunk(Math.Max(count / 4, 1)).Select(FillRangeAsync));

        async Task FillRangeAsync(int[] range)
        {
            foreach (string[] keys in range.Select(i => $"{key}/{i:d10}").Chunk(Batch))
            {
                string[] rest = keys;
                while (rest.Length > 0)
                {
                    IndexShard shard = await map.Editor.ReadActiveAsync(rest[0], default);
                    string[] names = [.. rest.Where(shard.EndsAfter).Select(k => IndexNames.Format(space, k))];
                    BucketUsage usage = names.Aggregate(default(BucketUsage), (sum, n) =>
                        sum + BucketUsage.Of(n, raw.Length, entry)
                    );
                    ObjectOperation write = usage.AddTo(
                        shard.Guard().SetOmap(names.Select(n => KeyValuePair.Create(n, raw)))
                    );
                    var result = await map.TryAsync(shard.Id, write, default);
                    if (result is not null)
                    {
                        rest = rest[names.Length..];
                    }

                    await map.Editor.SplitAsync(keys[^1], default);
                }
            }
        }
    }
}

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
        Bucket bucket = store.Open((await (await store.Catalog.GetViewAsync()).FindBucketAsync(name, default))!);
        IndexEntry entry = new() { Object = await bucket.FindAsync(key, null, default) };
        (ReadOnlyMemory<byte> raw, ShardMap map) = (entry.ToByteArray(), bucket.Index.Map);
        Space space = entry.Object!.IsDeleteMarker ? Space.Marker : Space.Current;

        // Each writer has a range of its own, and soon a shard of its own.
        await Task.WhenAll(
            Enumerable
                .Range(0, count)
                .Chunk(Math.Max(count / 4, 1))
                .Select(async range =>
                {
                    foreach (string[] keys in range.Select(i => $"{key}/{i:d10}").Chunk(Batch))
                    {
                        for (string[] rest = keys; rest.Length > 0; await map.Editor.SplitAsync(keys[^1], default))
                        {
                            IndexShard shard = await map.Editor.ReadActiveAsync(rest[0], default);
                            string[] names = [.. rest.Where(shard.EndsAfter).Select(k => IndexNames.Format(space, k))];
                            BucketUsage usage = names.Aggregate(default(BucketUsage), (sum, n) =>
                                sum + BucketUsage.Of(n, raw.Length, entry)
                            );
                            ObjectOperation write = usage.AddTo(
                                shard.Guard().SetOmap(names.Select(n => KeyValuePair.Create(n, raw)))
                            );
                            rest = await map.TryAsync(shard.Id, write, default) is null ? rest : rest[names.Length..];
                        }
                    }
                })
        );
    }
}

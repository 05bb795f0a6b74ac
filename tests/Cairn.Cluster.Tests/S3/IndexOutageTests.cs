using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps;

namespace Cairn.Cluster.Tests.S3;

/// <summary>Takes PGs of the index pool down. The pool has one replica, so killing an OSD does that to its PGs.</summary>
public sealed class IndexOutageTests
{
    private const string ShardedBucket = "sharded";

    [Fact]
    [Soak]
    public async Task Keys_in_other_PGs_are_served_while_the_PG_of_the_catalog_or_of_a_root_shard_is_down()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 6);
        await cluster.CreatePoolAsync("s3", size: 1, pgs: 16);
        await cluster.CairnAsync("s3", "setup", "--data-pool", "s3");
        AWSCredentials user = await GatewayProcess.CreateUserAsync(cluster, "alice");
        AWSCredentials suspended = await GatewayProcess.CreateUserAsync(cluster, "bob");

        await using CairnClient client = await cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions { ShardWeight = 2000 }, default);
        List<PlacedKey> keys = await CreateKeysAsync(store);

        // The quota makes each write depend on the usage of all buckets.
        await cluster.CairnAsync("s3", "quota", "user", "alice", "--max-size", "1GiB");
        await using GatewayProcess warm = new(cluster, 7480);
        await warm.StartAsync();
        using AmazonS3Client warmClient = warm.Connect(user);
        await ServeAsync(warmClient, keys);

        using AmazonS3Client suspendedClient = warm.Connect(suspended);
        await suspendedClient.ListBucketsAsync();
        await cluster.CairnAsync("s3", "user", "suspend", "bob");

        string shardedRoot = keys.First(static key => key.Bucket == ShardedBucket).Root;
        foreach (string victim in (string[])[S3Catalog.ObjectName, shardedRoot])
        {
            await client.RefreshMapAsync();
            OsdMap map = client.Map;
            OsdId GetOsd(string name) => map.MapPg(map.ObjectToPg(store.Pool.PoolId, "", name)).ActingPrimary;
            bool IsUp(string name) => GetOsd(name) != GetOsd(victim);

            Assert.True(
                IsUp(S3Catalog.ObjectName) || CatalogMirrors.Names.Count(IsUp) >= 2,
                "one OSD has too many PGs"
            );
            await cluster.DevAsync("kill", $"{GetOsd(victim)}");

            // These listings wait for a dead PG, and there are more of them than the gateway admits at once.
            using CancellationTokenSource abandon = new();
            IEnumerable<PlacedKey> deadKeys = keys.Where(key => !IsUp(key.Shard)).Take(1);
            Task[] stuck = [.. deadKeys.SelectMany(key => StartListings(warmClient, key, abandon.Token))];

            await Assert.ThrowsAsync<AmazonS3Exception>(() => suspendedClient.ListBucketsAsync());
            await ServeAsync(warmClient, [.. keys.Where(key => IsUp(key.Shard))]);
            Assert.DoesNotContain(stuck, static listing => listing.IsCompleted);
            await abandon.CancelAsync();

            // A gateway that has never used a bucket finds its shards only through the root.
            await using (GatewayProcess cold = new(cluster, 7490))
            {
                await cold.StartAsync();
                using AmazonS3Client coldClient = cold.Connect(user);
                await ServeAsync(coldClient, [.. keys.Where(key => IsUp(key.Shard) && IsUp(key.Root))]);
            }

            await cluster.DevAsync("start", $"{GetOsd(victim)}");
            await cluster.WaitForCleanAsync();
            await ServeAsync(warmClient, keys);
        }
    }

    /// <summary>Creates some buckets with one key, and one whose keys are in many shards.</summary>
    private static async Task<List<PlacedKey>> CreateKeysAsync(BucketStore store)
    {
        List<PlacedKey> keys = await CreateBucketAsync(store, ShardedBucket, keyCount: 60);
        Assert.True(keys.DistinctBy(static key => key.Shard).Count() > 4);
        for (int i = 0; i < 16; i++)
        {
            keys.AddRange(await CreateBucketAsync(store, $"small{i}", keyCount: 1));
        }

        return keys;
    }

    private static async Task<List<PlacedKey>> CreateBucketAsync(BucketStore store, string name, int keyCount)
    {
        BucketRecord template = new() { Name = name, Owner = "alice" };
        template.Grants.Add(new Pair { Name = "alice", Value = "FULL_CONTROL" });
        Bucket bucket = store.Open(await store.CreateAsync(template, default));
        ShardMap map = bucket.Index.Map;

        string[] keys = [.. Enumerable.Range(100, keyCount).Select(static i => $"k{i}")];
        foreach (string key in keys)
        {
            Payload empty = new(Stream.Null, MaxLength: 0);
            await bucket.PutAsync(key, empty, static () => new ObjectRecord { Owner = "alice" }, check: null, default);

            // The write may have started a split, which must not move a key after its shard has been recorded.
            await map.Editor.SplitAsync(key, default);
        }

        List<PlacedKey> placed = [];
        foreach (string key in keys)
        {
            IndexShard shard = await map.Editor.ReadActiveAsync(key, default);
            placed.Add(new PlacedKey(name, key, map.GetName(shard.Id), map.GetName(ShardMap.RootId)));
        }

        return placed;
    }

    private static IEnumerable<Task> StartListings(AmazonS3Client client, PlacedKey key, CancellationToken token)
    {
        ListObjectsV2Request request = new() { BucketName = key.Bucket, Prefix = key.Key };
        return Enumerable.Range(0, 12).Select(_ => client.ListObjectsV2Async(request, token));
    }

    /// <summary>Lists the buckets, and writes, reads and lists each key. The client does not retry.</summary>
    private static async Task ServeAsync(AmazonS3Client client, List<PlacedKey> keys)
    {
        Assert.NotEmpty(keys);
        Assert.Contains((await client.ListBucketsAsync()).Buckets, static b => b.BucketName == ShardedBucket);
        foreach ((string bucket, string key, _, _) in keys)
        {
            string content = $"{Guid.NewGuid()}";
            await client.PutObjectAsync(
                new PutObjectRequest
                {
                    BucketName = bucket,
                    Key = key,
                    ContentBody = content,
                }
            );

            using GetObjectResponse response = await client.GetObjectAsync(bucket, key);
            using StreamReader reader = new(response.ResponseStream);
            Assert.Equal(content, await reader.ReadToEndAsync());

            ListObjectsV2Request listing = new() { BucketName = bucket, Prefix = key };
            Assert.Equal(key, Assert.Single((await client.ListObjectsV2Async(listing)).S3Objects).Key);
        }
    }

    /// <summary>A key, with the names of its shard's object and of its bucket's root.</summary>
    private sealed record PlacedKey(string Bucket, string Key, string Shard, string Root);
}

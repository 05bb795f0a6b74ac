using System.Text;
using System.Text.Json.Nodes;
using Amazon.S3;
using Cairn.Buckets.Catalog;
using Cairn.Client;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Tests the mirrors of the catalog, its cache, and the limit on the configurations of a user's buckets.</summary>
public sealed class CatalogTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    [Fact]
    public async Task Mirrors_follow_changes_that_exceed_one_operation_and_are_rebuilt_when_they_are_missing()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new BucketOptions(), default);
        string[] names = [$"{Name}/1", $"{Name}/2", $"{Name}/3"];

        // This is what writers leave that are killed after their commits.
        CatalogWriter writer = new(store.Pool, store.Options);
        foreach (string name in names)
        {
            CatalogTransaction transaction = new(store.Catalog, default);
            transaction.Set(name, new ReferenceRecord { Name = new string('x', 150_000) });
            Assert.True(await writer.TryCommitAsync(transaction, default));
        }

        await store.Catalog.UpdateAsync(static _ => Task.FromResult(true), default);
        Assert.Equal(names, await ListMirroredAsync(cluster, store, $"{Name}/"));

        await Task.WhenAll(CatalogMirrors.Names.Select(mirror => store.Pool.RemoveAsync(mirror)));
        await RemoveAsync(store, names[..1]);
        Assert.Equal(names[1..], await ListMirroredAsync(cluster, store, $"{Name}/"));

        await RemoveAsync(store, names[1..]);
        Assert.Empty((await ListMirroredAsync(cluster, store, $"{Name}/"))!);
    }

    [Fact]
    public async Task A_key_can_be_removed_in_a_full_cluster_and_no_mirror_keeps_serving_it()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new BucketOptions(), default);

        // The entry in the log would be larger than what the removal of this key frees.
        string user = Name.PadRight(64, 'u');
        string key = Name[^8..];
        await store.Users.CreateAsync(new() { Name = user }, key, new('s', 16), static (_, _) => [], false, default);
        Assert.NotNull(await (await store.Catalog.GetViewAsync()).FindKeyAsync(key, default));

        await S3.Cluster.CairnAsync("osd", "set", "full");
        try
        {
            await cluster.RefreshMapAsync();
            await store.Users.RemoveKeyAsync(user, key, default);

            Assert.Null(await (await store.Catalog.GetViewAsync()).FindKeyAsync(key, default));
            Assert.Empty(await ListMirroredAsync(cluster, store, S3Catalog.Keys + key) ?? []);
        }
        finally
        {
            await S3.Cluster.CairnAsync("osd", "unset", "full");
        }

        await cluster.RefreshMapAsync();
        await store.Users.RemoveAsync(user, default);
        Assert.Empty((await ListMirroredAsync(cluster, store, S3Catalog.Users + user))!);
        await Hang.UntilAsync(async () => await GetErrorAsync(PutAsync("again", "x")) is null);
    }

    [Fact]
    public async Task A_change_removes_only_its_own_entries_from_the_cache_including_a_miss()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new BucketOptions(), default);
        S3CatalogView before = await store.Catalog.GetViewAsync();
        BucketRecord? cached = await before.FindBucketAsync(Name, default);
        Assert.Null(await before.FindBucketAsync($"{Name}-new", default));
        Assert.True(before.Cache.TryGet($"{S3Catalog.Buckets}{Name}-new", out _));

        await Client.PutBucketAsync($"{Name}-new");

        S3CatalogView after = await store.Catalog.GetViewAsync();
        Assert.NotNull(await after.FindBucketAsync($"{Name}-new", default));
        Assert.Same(cached, await after.FindBucketAsync(Name, default));
    }

    [Fact]
    public async Task Concurrent_writers_all_commit_and_the_log_keeps_only_its_last_entries()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        PoolContext pool = (await cluster.OpenPoolAsync("s3")).WithNamespace(Name);
        S3Catalog catalog = new BucketStore(cluster, pool, new BucketOptions()).Catalog;
        string old = CatalogLog.FormatPosition(3, "00000000");
        string head = CatalogLog.FormatPosition(CatalogLog.Length, "00000000");
        await pool.SetOmapAsync(
            S3Catalog.ObjectName,
            [new(CatalogLog.Start + old, default), new(CatalogLog.Head, Encoding.ASCII.GetBytes(head))]
        );

        bool[] results = await Task.WhenAll(Enumerable.Range(0, 6).Select(CommitAsync));

        Assert.All(results, Assert.True);
        OmapQuery query = new() { Prefix = CatalogLog.Start };
        OmapPage log = await pool.GetOmapRangeAsync(S3Catalog.ObjectName, query, max: 100);
        Assert.Equal(results.Length, log.Entries.Count);
        await pool.RemoveAsync(S3Catalog.ObjectName);

        Task<bool> CommitAsync(int process)
        {
            CatalogTransaction transaction = new(catalog, default);
            transaction.Set($"entry/{process}", new ReferenceRecord());
            return new CatalogWriter(pool, new BucketOptions()).TryCommitAsync(transaction, default);
        }
    }

    [Fact]
    public async Task The_configurations_of_all_buckets_of_a_user_are_limited_but_can_always_shrink()
    {
        using AmazonS3Client client = S3.Gateways[0].Connect(await InProcessGateway.CreateUserAsync(S3.Cluster, Name));
        await S3.Cluster.CairnAsync("s3", "user", "set", Name, "--max-config-size", "12KiB");
        (string first, string second) = ($"{Name}-1", $"{Name}-2");
        await client.PutBucketAsync(first);
        await client.PutBucketAsync(second);
        Assert.Null(await PutPolicyAsync(client, first, bytes: 8000));

        // Release 0.1 has stored no count.
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new BucketOptions(), default);
        await RemoveAsync(store, [S3Catalog.ConfigSizes + Name]);
        Assert.Equal("QuotaExceeded", await PutPolicyAsync(client, second, bytes: 8000));

        await S3.Cluster.CairnAsync("s3", "user", "set", Name, "--max-config-size", "1KiB");
        Assert.Null(await PutPolicyAsync(client, first, bytes: 7000));
        JsonNode usage = JsonNode.Parse(await S3.Cluster.CairnAsync("s3", "usage", "--format", "json"))!;
        JsonNode row = usage.AsArray().Single(user => (string?)user!["user"] == Name)!;
        byte[]? count = await store.Catalog.ReadAsync(S3Catalog.ConfigSizes + Name, default);
        Assert.Equal((long)row["config_bytes"]!, ConfigSizeRecord.Parser.ParseFrom(count).Bytes);
        Assert.Equal(1024, (long)row["max_config_bytes"]!);

        await S3.Cluster.CairnAsync("s3", "user", "set", Name, "--max-config-size", "12KiB");
        await client.DeleteBucketAsync(first);
        Assert.Null(await PutPolicyAsync(client, second, bytes: 8000));
        Assert.All(await store.Catalog.ListOrphansAsync(default).ToListAsync(), static orphan =>
            Assert.False(orphan.Bucket.Documents.ContainsKey("policy"))
        );
    }

    [Theory]
    [InlineData(null, 4 << 20)]
    [InlineData(1L << 40, 4 << 20)]
    [InlineData(1L << 20, 1 << 20)]
    [InlineData(0L, 64 << 10)]
    public void The_default_limit_on_configurations_follows_the_quota(long? maxSize, long expected)
    {
        UserRecord user = new() { Quota = maxSize is null ? null : new QuotaRecord { MaxBytes = maxSize.Value } };

        Assert.Equal(expected, BucketConfigQuota.GetLimit(user));
    }

    /// <summary>Lists the names that a gateway would find in the mirrors, or returns null if it could not use them.</summary>
    internal static async Task<string[]?> ListMirroredAsync(CairnClient cluster, BucketStore store, string prefix)
    {
        ObjectOperation read = CatalogLog.CreateHeadRead().GetOmapRange(new OmapQuery { Prefix = prefix }, max: 100);
        CatalogReading? reading = await new CatalogMirrors(cluster, store.Pool).TryReadAsync(read, default);
        return reading?.Output.Entries.Select(static entry => entry.Key).ToArray();
    }

    private static Task<bool> RemoveAsync(BucketStore store, string[] names)
    {
        return store.Catalog.UpdateAsync(ApplyAsync, default);

        Task<bool> ApplyAsync(CatalogTransaction transaction)
        {
            Array.ForEach(names, transaction.Remove);
            return Task.FromResult(true);
        }
    }

    /// <returns>The error code, or null.</returns>
    private static Task<string?> PutPolicyAsync(AmazonS3Client client, string bucket, int bytes)
    {
        string resource = $"arn:aws:s3:::{bucket}/{new string('x', bytes / 10)}";
        string resources = string.Join(", ", Enumerable.Range(0, 10).Select(i => $"\"{resource}{i}\""));
        string policy = $$"""
            {"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": [{{resources}}]}]}
            """;
        return GetErrorAsync(client.PutBucketPolicyAsync(bucket, policy));
    }
}

using System.Security.Cryptography;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Client;
using Cairn.InProcess;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Follows the changes of buckets, and exports and imports their contents without a gateway.</summary>
public sealed class ExportTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    [Fact]
    public async Task Each_follower_gets_exactly_the_keys_that_have_changed_while_shards_split()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new() { ShardWeight = 4000 });
        string[] keys = [.. Enumerable.Range(100, 40).Select(static i => $"k{i}")];
        await WriteAsync(bucket, "before");
        ChangeSet first = await bucket.Changes.BeginAsync("daily", since: null, default);
        Assert.True(first.IsFull);
        Assert.Equal(["before"], await ListAsync(first));

        foreach (string key in keys)
        {
            await WriteAsync(bucket, key);
        }

        await MaintainAsync(bucket);
        Assert.True(await bucket.Index.Map.WalkAsync(default).CountAsync() > 2);
        await PutAsync("last-shard", "x");
        ChangeSet hourly = await bucket.Changes.BeginAsync("hourly", since: null, default);
        await Client.DeleteObjectAsync(Name, "before");
        await Client.PutObjectTaggingAsync(
            new()
            {
                BucketName = Name,
                Key = "k139",
                Tagging = new() { TagSet = [new() { Key = "a", Value = "b" }] },
            }
        );

        hourly = await bucket.Changes.BeginAsync("hourly", hourly.Cursor, default);
        Assert.Equal(["before", "k139"], await ListAsync(hourly));
        hourly = await bucket.Changes.BeginAsync("hourly", hourly.Cursor, default);
        await MaintainAsync(bucket);
        Assert.Empty(await ListAsync(hourly));
        ChangeSet daily = await bucket.Changes.BeginAsync("daily", first.Cursor, default);
        string[] allChanged = ["before", .. keys, "last-shard"];
        Assert.Equal(allChanged, await ListAsync(daily));

        Assert.True(await bucket.Changes.DropAsync("daily", default));
        Assert.True(await bucket.Changes.DropAsync("hourly", default));
        await MaintainAsync(bucket);
        await PutAsync("unrecorded", "x");
        Assert.Null(await new IndexCursor(bucket.Index.Map, [Space.Change], "", "", 8).NextAsync(default));
        Assert.True((await bucket.Changes.BeginAsync("daily", daily.Cursor, default)).IsCursorRejected);
    }

    [Fact]
    public async Task An_abandoned_follower_is_dropped_when_its_backlog_outgrows_the_bucket()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new() { SpareChanges = 1 });
        ChangeSet start = await bucket.Changes.BeginAsync("gone", since: null, default);
        foreach (string key in new[] { "a", "b" })
        {
            await PutAsync(key, "x");
            await Client.DeleteObjectAsync(Name, key);
        }

        ChangeSet reading = await bucket.Changes.BeginAsync("gone", start.Cursor, default);
        await MaintainAsync(bucket);
        await MaintainAsync(bucket);

        await Assert.ThrowsAsync<S3Exception>(() => ListAsync(reading));
        Assert.Equal(0, (await bucket.GetUsageAsync(publish: false, default)).Weight);
    }

    [Fact]
    public async Task A_deletion_that_a_full_cluster_cannot_record_succeeds_and_invalidates_the_cursors()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        string key = new('k', 1000);
        await PutAsync(key, new string('x', 5000));
        ChangeSet start = await bucket.Changes.BeginAsync("backup", since: null, default);

        await using InProcessGateway gateway = await SwitchToOwnGatewayAsync();
        await S3.Cluster.CairnAsync("osd", "set", "full");
        try
        {
            await Hang.UntilAsync(async () =>
                await GetErrorAsync(PutAsync($"{Guid.NewGuid()}", "x")) == "InsufficientCapacity"
            );
            await Client.DeleteObjectAsync(Name, key);
        }
        finally
        {
            await S3.Cluster.CairnAsync("osd", "unset", "full");
            await S3.Cluster.WaitForCleanAsync();
        }

        await Hang.UntilAsync(async () => await GetErrorAsync(PutAsync("again", "x")) is null);
        Assert.True((await bucket.Changes.BeginAsync("backup", start.Cursor, default)).IsCursorRejected);
    }

    [Fact]
    public async Task An_imported_history_equals_the_exported_one_and_stays_encrypted()
    {
        string customerKey = Convert.ToBase64String(RandomNumberGenerator.GetBytes(32));
        byte[] secret = RandomNumberGenerator.GetBytes(200_000);
        await PutAsync("k", "the null version");
        await Client.PutBucketVersioningAsync(
            new()
            {
                BucketName = Name,
                VersioningConfig = new() { Status = VersionStatus.Enabled },
            }
        );
        await Client.CompleteMultipartUploadAsync(await UploadPartAsync("k"));
        await Client.DeleteObjectAsync(Name, "k");
        await Clients[1]
            .PutObjectAsync(
                new()
                {
                    BucketName = Name,
                    Key = "k",
                    InputStream = new MemoryStream(secret),
                    ServerSideEncryptionCustomerMethod = ServerSideEncryptionCustomerMethod.AES256,
                    ServerSideEncryptionCustomerProvidedKey = customerKey,
                }
            );

        // With this limit, the version that was uploaded in parts needs a manifest.
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket source = await OpenBucketAsync(cluster, new() { InlineParts = 0 });
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        BucketDescription description = store.Transfer.ExportBucket(source.Record);
        description.Settings.Name = $"{Name}-2";
        BucketRecord record = await store.Transfer.ImportBucketAsync(description, default);
        Assert.Equal(description, store.Transfer.ExportBucket(record));
        Bucket copy = store.Open(record);
        List<VersionDescription> history = await source.Histories.ReadAsync("k", default);
        int opened = 0;

        await source.Store.Open(record).Histories.AddMissingAsync("k", history[1..], OpenAsync, default);
        await copy.Histories.AddMissingAsync("k", history, OpenAsync, default);
        await copy.Histories.AddMissingAsync("k", history, OpenAsync, default);

        Assert.Equal(3, opened);
        Assert.Equal(history, await copy.Histories.ReadAsync("k", default));
        Assert.Equal(history[0].Attributes.Id, (await copy.FindAsync("k", "null", default))!.Id);
        using GetObjectResponse response = await Clients[1]
            .GetObjectAsync(
                new()
                {
                    BucketName = record.Name,
                    Key = "k",
                    ServerSideEncryptionCustomerMethod = ServerSideEncryptionCustomerMethod.AES256,
                    ServerSideEncryptionCustomerProvidedKey = customerKey,
                }
            );
        using MemoryStream read = new();
        await response.ResponseStream.CopyToAsync(read);
        Assert.Equal(secret, read.ToArray());

        await copy.Histories.RemoveAsync("k", history[2].Attributes.Id, default);
        await copy.Histories.RemoveAsync("k", history[3].Attributes.Id, default);
        Assert.Equal(history[1].Attributes.Id, (await copy.FindAsync("k", versionId: null, default))!.Id);
        Assert.Equal(2, (await copy.GetUsageAsync(publish: false, default)).Objects);

        async Task<Stream> OpenAsync(VersionDescription version, CancellationToken token)
        {
            opened++;
            return (await source.Histories.OpenAsync("k", version.Attributes.Id, token))!;
        }
    }

    [Theory]
    [InlineData(9_999)]
    [InlineData(10_001)]
    public async Task Data_of_a_wrong_size_is_refused_and_leaves_nothing(int size)
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        VersionDescription version = new()
        {
            Attributes = new()
            {
                Id = new string('f', 32),
                IsNull = true,
                Size = 10_000,
                ModifiedMs = 1,
            },
            Parts = { new PartDescription { Size = 10_000 } },
        };

        await Assert.ThrowsAsync<S3Exception>(() =>
            bucket.Histories.AddMissingAsync(
                "k",
                [version],
                (_, _) => Task.FromResult<Stream>(new MemoryStream(new byte[size])),
                default
            )
        );

        Assert.Empty(await ListPiecesAsync(cluster));
        Assert.Equal(0, (await bucket.GetUsageAsync(publish: false, default)).Weight);
    }

    [Fact]
    public async Task A_user_is_imported_with_its_keys_under_another_service_key()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        UserDescription description = new()
        {
            Settings = new() { Name = Name, MaxBuckets = 3 },
            Keys =
            {
                new Pair { Name = $"key-{Name}", Value = "0123456789abcdef" },
            },
        };

        await store.Users.ImportAsync(description, static (secret, _) => secret, default);
        UserRecord user = await store.Users.ImportAsync(description, static (secret, _) => secret, default);
        UserDescription exported = await store.Transfer.ExportUserAsync(
            user,
            static (secret, _, _) => new(secret.ToArray()),
            default
        );
        await store.Users.RemoveAsync(Name, default);

        // The description has the format of release 0.1, which is exported in the present one.
        Assert.Equal(description.Settings, exported.Settings);
        KeyDescription key = Assert.Single(exported.AccessKeys);
        Assert.Equal(description.Keys[0], new Pair { Name = key.Name, Value = key.Secret });
        Assert.Empty(exported.OmittedKeys);
    }

    private static Task<ObjectRecord> WriteAsync(Bucket bucket, string key) =>
        bucket.PutAsync(key, new Payload(Stream.Null, 0), static () => new() { Owner = "alice" }, check: null, default);

    private static async Task<string[]> ListAsync(ChangeSet changes) =>
        await changes.ListKeysAsync(after: "", default).ToArrayAsync();

    private static Task MaintainAsync(Bucket bucket) =>
        new BucketMaintenance(bucket.Store).TidyAsync(new(bucket.Record, IsRemoved: false, HasRules: false), default);
}

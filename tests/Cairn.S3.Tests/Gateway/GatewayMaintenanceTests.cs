using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Client;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Tests multipart uploads, garbage collection and lifecycle rules.</summary>
public sealed class GatewayMaintenanceTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    [Fact]
    public async Task A_lifecycle_rule_frees_an_abandoned_upload_and_expired_objects_and_hides_no_other_key()
    {
        string id = (await UploadPartAsync("tmp/upload")).UploadId;
        string[] kept = [.. Enumerable.Range(10, 30).Select(static i => $"a{i}")];
        await Task.WhenAll(
            kept.SelectMany(key => (Task[])[PutAsync(key, "x"), PutAsync($"tmp/{key}", new string('x', 5000))])
        );
        Assert.Contains(id, await S3.Cluster.CairnAsync("s3", "uploads", Name), StringComparison.Ordinal);
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Assert.Equal(kept.Length + 1, (await ListPiecesAsync(cluster)).Length);
        LifecycleRule rule = new()
        {
            Filter = new() { LifecycleFilterPredicate = new LifecyclePrefixPredicate { Prefix = "tmp/" } },
            Status = LifecycleRuleStatus.Enabled,
            Expiration = new() { Days = 1 },
            AbortIncompleteMultipartUpload = new() { DaysAfterInitiation = 1 },
        };
        await Client.PutLifecycleConfigurationAsync(Name, new() { Rules = [rule] });

        await MaintainUntilAsync(async () =>
        {
            Assert.Empty(kept.Except(await ListKeysAsync()));
            return await ListPiecesAsync(cluster) is [];
        });
        Assert.Equal(kept, await ListKeysAsync());
    }

    [Fact]
    public async Task An_upload_that_stalls_until_its_data_is_collected_fails_and_leaves_nothing()
    {
        await AllowAnyoneAsync();
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Task<string> put = PutWithPauseAsync(cluster, () =>
            MaintainUntilAsync(async () => await ListPiecesAsync(cluster) is [])
        );

        Assert.Equal("RequestTimeout", await put);
        Assert.Empty(await ListKeysAsync());
        Assert.Empty(await ListPiecesAsync(cluster));
    }

    [Fact]
    public async Task Either_the_abort_or_the_completion_wins_and_a_repeated_completion_gets_the_same_answer()
    {
        foreach (string key in Enumerable.Range(0, 10).Select(static i => $"{i}"))
        {
            CompleteMultipartUploadRequest upload = await UploadPartAsync(key);
            Task<CompleteMultipartUploadResponse> completion = Client.CompleteMultipartUploadAsync(upload);
            if (key == "0")
            {
                await completion;
            }

            string? abort = await GetErrorAsync(Clients[1].AbortMultipartUploadAsync(Name, key, upload.UploadId));

            Assert.Equal([null, "NoSuchUpload"], ((string?[])[abort, await GetErrorAsync(completion)]).Order());
            Assert.Equal(abort is not null, (await ListKeysAsync()).Contains(key));
            if (abort is not null)
            {
                Assert.Equal((await completion).ETag, (await Clients[1].CompleteMultipartUploadAsync(upload)).ETag);
                Assert.Equal(new byte[12_345], await ReadAsync(Client, new() { Key = key }));
            }
        }
    }

    [Fact]
    public async Task A_completion_is_refused_if_the_configuration_has_changed_since_it_began()
    {
        string id = (await UploadPartAsync("k")).UploadId;
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new() { InlineBytes = 0, InlineParts = 0 });
        await AllowAnyoneAsync();

        int attempts = 0;
        S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() =>
            bucket.Uploads.CompleteAsync(
                "k",
                id,
                (upload, parts) =>
                    ++attempts == 1 ? (upload.Template, [parts[0].Blob]) : throw new InvalidOperationException("loop"),
                null,
                default
            )
        );
        Assert.Equal(S3Error.SlowDown, refusal.Error);
    }

    [Fact]
    public async Task A_listing_finds_the_live_key_behind_many_shards_of_delete_markers()
    {
        await Client.PutBucketVersioningAsync(
            new()
            {
                BucketName = Name,
                VersioningConfig = new() { Status = VersionStatus.Enabled },
            }
        );
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new() { ShardWeight = 2000 });
        for (int i = 0; i < 200; i++)
        {
            await bucket.DeleteAsync($"{i:d3}", null, "alice", bypassGovernance: false, null, default);
        }

        await Task.WhenAll(PutAsync("100a", "x"), PutAsync("live", "x"));
        Assert.Equal(["100a", "live"], await ListKeysAsync());
        Assert.Equal(200, (await Client.ListVersionsAsync(Name)).Versions.Count(static v => v.IsDeleteMarker == true));
    }

    [Fact]
    public async Task A_full_cluster_can_be_emptied()
    {
        CompleteMultipartUploadRequest upload = await UploadPartAsync("upload");
        await Task.WhenAll(PutAsync("large", new string('x', 5000)), PutAsync("small", "x"));
        await S3.Cluster.CairnAsync("s3", "bucket", "compression", Name, "on");
        await PutAsync("compressed", new string('x', 5000));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await using InProcessGateway gateway = await SwitchToOwnGatewayAsync();
        await S3.Cluster.CairnAsync("osd", "set", "full");
        try
        {
            await Hang.UntilAsync(async () =>
                await GetErrorAsync(PutAsync($"{Guid.NewGuid()}", "x")) == "InsufficientCapacity"
            );
            await Client.AbortMultipartUploadAsync(Name, upload.Key, upload.UploadId);
            await Task.WhenAll((await ListKeysAsync()).Select(key => Client.DeleteObjectAsync(Name, key)));
            await MaintainUntilAsync(async () => await ListPiecesAsync(cluster) is []);
        }
        finally
        {
            await S3.Cluster.CairnAsync("osd", "unset", "full");
            await S3.Cluster.WaitForCleanAsync();
        }

        await Hang.UntilAsync(async () => await GetErrorAsync(PutAsync("again", "x")) is null);
    }

    [Fact]
    public async Task An_index_shard_loses_the_length_that_the_first_release_gave_it()
    {
        await PutAsync("k", new string('x', 4000));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        PoolContext pool = await cluster.OpenPoolAsync("s3");
        Bucket bucket = await OpenBucketAsync(cluster, new());
        string shard = $"index.{bucket.Record.Id}";
        await pool.TruncateAsync(shard, 4000);

        await MaintainUntilAsync(async () => (await pool.StatAsync(shard)).Size == 0);
    }

    [Fact]
    public async Task Lost_data_is_an_error_for_the_client_and_appears_in_the_health()
    {
        await PutAsync("k", new string('x', 5000));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        string piece = Assert.Single(await ListPiecesAsync(cluster));
        await (await OpenDataPoolAsync(cluster)).RemoveAsync(piece);

        await using InProcessGateway gateway = await StartReportingGatewayAsync();
        using AmazonS3Client client = gateway.Connect(S3.User);

        // A failure is reported only for as long as it recurs.
        await Hang.UntilAsync(async () =>
        {
            Assert.Equal("InternalError", await GetErrorAsync(client.GetObjectAsync(Name, "k")));
            string health = await GetHealthAsync();
            return health.Contains(piece, StringComparison.Ordinal);
        });
    }
}

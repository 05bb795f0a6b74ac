using System.Text.Json.Nodes;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;
using Cairn.Client;

namespace Cairn.S3.Tests.Gateway;

/// <summary>A thief can make its changes wait for each other. They must not commit after the removal of its key.</summary>
public sealed class QueuedChangeTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private const string Key = "k";

    [Theory]
    [InlineData("put")]
    [InlineData("delete")]
    [InlineData("modify")]
    [InlineData("abort")]
    [InlineData("read")]
    public async Task A_request_for_an_object_is_refused_if_its_key_is_removed_while_it_waits(string kind)
    {
        await PutAsync(Key, "text");
        string uploadId = (await Client.InitiateMultipartUploadAsync(Name, Key)).UploadId;
        LaterClock clock = new();
        CairnClientOptions options = CairnClientOptions.FromFile(S3.Cluster.ConfPath, "client.admin");
        await using CairnClient cluster = await CairnClient.ConnectAsync(options with { Time = clock });
        Bucket bucket = await OpenBucketAsync(cluster, new());
        ObjectRecord? before = await bucket.FindAsync(Key, versionId: null, default);
        AccessKeyCredential credential = await CreateCredentialAsync(bucket.Store);

        // The change passes its first check, if it has one, and then waits behind this turn.
        bucket = bucket.Store.Open(bucket.Record);
        bucket.Credential = credential;
        using KeyTurns.Turn earlier = new(bucket.Index.Map.Turns, Key);
        await earlier.TakeAsync(default);
        Task change = kind switch
        {
            "put" => bucket.PutAsync(Key, new Payload(Stream.Null, 0), static () => new(), check: null, default),
            "delete" => bucket.DeleteAsync(Key, versionId: null, "alice", false, check: null, default),
            "modify" => bucket.ModifyAsync(
                Key,
                versionId: null,
                static version => version!.Tags.Add(new Pair()),
                default
            ),
            "read" => bucket.ConfirmAsync(bucket.FindAsync(Key, versionId: null, default), default).AsTask(),
            _ => bucket.Uploads.AbortAsync(Key, uploadId, default),
        };

        await bucket.Store.Users.RemoveKeyAsync("alice", credential.Id, default);
        clock.Later = 2 * Bucket.ConfigLifetime;
        earlier.Dispose();

        S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() => change);
        Assert.Equal(S3Error.AccessDenied, refusal.Error);
        Assert.Equal(before, await bucket.FindAsync(Key, versionId: null, default));
        Assert.NotNull(await bucket.Uploads.FindAsync(Key, uploadId, default));
    }

    /// <summary>The copy of a part opens its source only after it has waited for its target.</summary>
    [Fact]
    public async Task A_read_is_refused_if_the_policy_has_changed_before_its_bucket_was_opened()
    {
        await PutAsync(Key, "text");
        LaterClock clock = new();
        CairnClientOptions options = CairnClientOptions.FromFile(S3.Cluster.ConfPath, "client.admin");
        await using CairnClient cluster = await CairnClient.ConnectAsync(options with { Time = clock });
        await AllowAnyoneAsync();
        long readAt = clock.GetTimestamp();
        Bucket earlier = await OpenBucketAsync(cluster, new());

        await Client.DeleteBucketPolicyAsync(Name);
        clock.Later = 2 * Bucket.ConfigLifetime;
        Bucket bucket = earlier.Store.Open(earlier.Record, readAt: readAt);

        Task read = bucket.ConfirmAsync(bucket.FindAsync(Key, versionId: null, default), default).AsTask();
        S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() => read);
        Assert.Equal(S3Error.SlowDown, refusal.Error);
    }

    [Fact]
    public async Task A_gateway_commits_no_change_to_a_bucket_after_its_key_has_been_removed()
    {
        const int Requests = 24;
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        string json = await S3.Cluster.CairnAsync("s3", "key", "create", "alice", "--format", "json");
        JsonNode key = JsonNode.Parse(json)!;
        string id = (string)key["access_key"]!;
        using AmazonS3Client thief = S3.Gateways[0].Connect(new BasicAWSCredentials(id, (string)key["secret_key"]!));

        Task[] changes = [.. Enumerable.Range(0, Requests).Select(number => TagBucketAsync(thief, $"{number}"))];
        Assert.True(await Task.WhenEach(changes).AnyAsync(static change => change.IsCompletedSuccessfully));
        await store.Users.RemoveKeyAsync("alice", id, default);
        BucketRecord afterRemoval = (await OpenBucketAsync(cluster, new())).Record;

        await Task.WhenAll(changes.Select(GetErrorAsync));
        Assert.Equal(afterRemoval, (await OpenBucketAsync(cluster, new())).Record);
    }

    [Fact]
    public async Task A_public_policy_that_allows_its_own_replacement_stays_removed()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await AllowAnyoneAsync();
        string policy = (await OpenBucketAsync(cluster, new())).Record.Documents["policy"];

        await AssertThatRepairLastsAsync(
            cluster,
            attack: () => SendAsync("PUT", "?policy", new StringContent(policy)),
            repair: static record => record.Documents.Remove("policy")
        );
    }

    [Fact]
    public async Task No_public_ACL_commits_after_such_ACLs_have_been_blocked()
    {
        const string Block =
            "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>";
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await Client.DeleteBucketOwnershipControlsAsync(new() { BucketName = Name });
        await AllowAnyoneAsync();

        await AssertThatRepairLastsAsync(
            cluster,
            attack: () => SendAsync("PUT", "?acl", body: null, "x-amz-acl: public-read"),
            repair: static record =>
            {
                record.Documents["publicAccessBlock"] = Block;
                record.Grants.Clear();
            }
        );
    }

    [Fact]
    public async Task A_change_to_a_bucket_is_refused_if_its_owner_has_been_suspended_meanwhile()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        await store.Users.CreateAsync(new() { Name = Name, MaxBuckets = 1 }, key: null, reuseName: false, default);
        BucketRecord bucket = await store.CreateAsync(new() { Name = $"{Name}-2", Owner = Name }, default);
        BucketStore allowed = store.WithConditions(new BucketAccessCondition(bucket, static _ => { }));

        await store.Users.UpdateAsync(Name, static user => user.IsSuspended = true, default);

        S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() => allowed.RemoveAsync(bucket, default));
        Assert.Equal(S3Error.UserSuspended, refusal.Error);
    }

    /// <summary>Changes the bucket while anonymous requests are in flight, and checks that none of them undoes that.</summary>
    private async Task AssertThatRepairLastsAsync(
        CairnClient cluster,
        Func<Task<string>> attack,
        Action<BucketRecord> repair
    )
    {
        const int Connections = 16;
        Bucket bucket = await OpenBucketAsync(cluster, new());
        Assert.Equal("OK", await attack());

        Task<BucketRecord> repairing = bucket.Store.Catalog.UpdateBucketAsync(bucket.Record, repair, default);
        await Task.WhenAll(Enumerable.Range(0, Connections).Select(_ => AttackDuringRepairAsync()));

        Assert.Equal(await repairing, (await OpenBucketAsync(cluster, new())).Record);

        async Task AttackDuringRepairAsync()
        {
            while (!repairing.IsCompleted)
            {
                await attack();
            }
        }
    }

    private Task<PutBucketTaggingResponse> TagBucketAsync(AmazonS3Client client, string value) =>
        client.PutBucketTaggingAsync(Name, [new Tag { Key = "number", Value = value }]);

    private async Task<AccessKeyCredential> CreateCredentialAsync(BucketStore store)
    {
        NewAccessKey newKey = new(Name, NewAccessKey.GenerateSecret(), static (secret, _) => secret);
        AccessKeyRecord key = await store.Users.AddKeyAsync("alice", newKey, default);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        UserRecord? alice = await view.FindUserAsync("alice", default);
        return new AccessKeyCredential(Name, key, await Callers.ForKeyAsync(view, alice!, key, default));
    }
}

using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets.Administration;
using Cairn.Client;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Tests what an administrator can do to the bucket of any user.</summary>
public sealed class BucketAdministrationTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private const string Confirm = "--yes-i-really-mean-it";

    [Fact]
    public async Task Emptying_needs_a_confirmation_and_frees_all_versions_and_uploads_at_once()
    {
        await EnableVersioningAsync();
        await PutAsync("k", new string('x', 5000));
        await PutAsync("k", "y");
        await Client.DeleteObjectAsync(Name, "k");
        await UploadPartAsync("upload");
        Assert.Matches("(?s)marker.*noncurrent.*noncurrent", await RunAsync("objects", "--versions"));

        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, await FailAsync("empty"), "3 version(s)", "alice");
        Assert.Contains("deleted 3 version(s), and aborted 1 upload(s)", await RunAsync("empty", Confirm));

        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Assert.Empty(await ListPiecesAsync(cluster));
        Assert.Contains("0 version(s), 0 B", await RunAsync("info"));
        await PutAsync("k", "the bucket accepts writes again");
    }

    [Fact]
    public async Task A_client_cannot_write_behind_the_deletions()
    {
        await AllowAnyoneAsync();
        await PutAsync("z", "x");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        List<string> replies = [];
        BucketEmptier emptier = new(bucket.Store, bucket.Record)
        {
            OnProgress = async _ => replies.Add(await SendAsync("PUT", "a", new StringContent("x"))),
        };

        await emptier.EmptyAsync(default);

        Assert.Equal(["ServiceUnavailable"], replies);
        Assert.Empty(await ListKeysAsync());
    }

    [Fact]
    public async Task An_interrupted_emptying_has_removed_no_delete_marker_before_all_older_versions()
    {
        await EnableVersioningAsync();
        await PutAsync("k", "deleted");
        await Client.DeleteObjectAsync(Name, "k");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        BucketEmptier emptier = new(bucket.Store, bucket.Record) { OnProgress = static _ => throw new IOException() };

        await Assert.ThrowsAsync<IOException>(() => emptier.EmptyAsync(default));

        Assert.True(Assert.Single((await Client.ListVersionsAsync(Name)).Versions).IsDeleteMarker);
    }

    [Theory]
    [InlineData(1, true)]
    [InlineData(BucketClosure.LeaseMs, true)]
    [InlineData(0, false)]
    [InlineData(TimeSpan.MillisecondsPerDay, false)]
    public void A_bucket_is_closed_only_for_as_long_as_a_command_can_have_leased_it(long remainingMs, bool isClosed)
    {
        const long NowMs = 1_800_000_000_000;
        Assert.Equal(isClosed, BucketClosure.IsClosed(new() { ClosedUntilMs = NowMs + remainingMs }, NowMs));
    }

    [Fact]
    public async Task The_bucket_of_a_suspended_user_is_removed_in_a_full_cluster()
    {
        string user = $"u{Name}";
        await S3.Cluster.CairnAsync("s3", "user", "create", user);
        await PutAsync("large", new string('x', 5000));
        await UploadPartAsync("upload");
        await RunAsync("transfer", user);
        await S3.Cluster.CairnAsync("s3", "user", "suspend", user);
        CliResult refusal = await S3.Cluster.TryCairnAsync("s3", "user", "rm", user);
        ErrorAssert.Printed(ErrorCode.NotEmpty, refusal.Error, "cairn s3 bucket rm");

        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        await S3.Cluster.CairnAsync("osd", "set", "full");
        try
        {
            Assert.Contains("deleted 1 version(s)", await RunAsync("rm", Confirm));
        }
        finally
        {
            await S3.Cluster.CairnAsync("osd", "unset", "full");
            await S3.Cluster.WaitForCleanAsync();
        }

        PoolContext data = await OpenDataPoolAsync(cluster);
        Assert.DoesNotContain(await data.ListObjectsAsync().ToListAsync(), piece =>
            piece.Name.Contains(bucket.Record.Id)
        );
        await S3.Cluster.CairnAsync("s3", "user", "rm", user);
        foreach (AmazonS3Client client in Clients)
        {
            await Hang.UntilAsync(async () =>
                await GetErrorAsync(client.PutBucketAsync($"b-{Guid.NewGuid():N}")) is null
            );
        }
    }

    [Fact]
    public async Task Locked_versions_are_deleted_only_by_an_administrator_and_with_a_record_in_the_log()
    {
        await EnableObjectLockAsync();
        await PutAsync("unlocked", "x");
        await PutLockedAsync("governed", ObjectLockMode.Governance, days: 5);
        await PutLockedAsync("compliant", ObjectLockMode.Compliance, days: 5);
        await S3.Cluster.CairnAsync("auth", "add", "client.s3-manager", "mon", "allow rw", "osd", "allow rw pool=s3");
        await S3.Cluster.CairnAsync("auth", "issue", "client.s3-manager");
        string[] withOverride = [Confirm, "--override-locks", "--reason", "court order 17"];

        ErrorAssert.Printed(ErrorCode.Refused, await FailAsync("rm", Confirm), "1 version(s) in compliance mode");
        ErrorAssert.Printed(ErrorCode.Refused, await FailAsync("rm-document", "object-lock"), "--override-locks");
        ErrorAssert.Printed(ErrorCode.Usage, await FailAsync("rm", Confirm, "--override-locks"), "--reason");
        ErrorAssert.Printed(ErrorCode.PermissionDenied, await FailAsync("rm", [.. withOverride, "--id", "s3-manager"]));
        CliResult poolRemoval = await S3.Cluster.TryCairnAsync("pool", "rm", "bulk", "bulk");
        Assert.Matches(@"S3 bucket\(s\), of which [1-9]\d* have object lock", poolRemoval.Error);
        Assert.Equal(3, (await ListKeysAsync()).Length);

        // Only the default retention goes with the document. The bucket still has object lock.
        await RunAsync("rm-document", "object-lock", "--override-locks", "--reason", "invalid");
        ErrorAssert.Printed(ErrorCode.Refused, await FailAsync("empty", Confirm), "nothing was deleted");

        // A version can be locked after the count, so each deletion checks the locks too.
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        await Assert.ThrowsAsync<S3Exception>(() => new BucketEmptier(bucket.Store, bucket.Record).EmptyAsync(default));
        Assert.Equal(["compliant"], await ListKeysAsync());

        await RunAsync("rm", withOverride);
        Assert.Equal("NoSuchBucket", await GetErrorAsync(ListKeysAsync()));
        string log = await S3.Cluster.CairnAsync("log");
        Assert.Contains($"s3 bucket rm-document {Name} object-lock --override-locks --reason 'invalid'", log);
        Assert.Contains(
            $"s3 bucket rm {Name} --override-locks --reason 'court order 17' # owner alice; 1 version",
            log
        );
    }

    [Fact]
    public async Task After_a_transfer_the_previous_owner_keeps_nothing_although_ACLs_are_enabled()
    {
        string user = $"u{Name}";
        using AmazonS3Client heir = S3.Gateways[1].Connect(await InProcessGateway.CreateUserAsync(S3.Cluster, user));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await SetDocumentAsync(
            cluster,
            "ownershipControls",
            "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"
        );
        await AllowAnyoneAsync("s3:PutObject");
        await EnableVersioningAsync();
        string oldVersion = (await PutAsync("k", "old")).VersionId;
        await PutAsync("k", "new");
        CompleteMultipartUploadRequest upload = await UploadPartAsync("upload");

        await S3.Cluster.CairnAsync("s3", "quota", "user", user, "--max-objects", "1");
        ErrorAssert.Printed(ErrorCode.LimitExceeded, await FailAsync("transfer", user), "cairn s3 quota user");
        await S3.Cluster.CairnAsync("s3", "quota", "user", user);

        // This is what remains if the command is killed after its first step.
        Bucket bucket = await OpenBucketAsync(cluster, new());
        await new BucketTransfer(bucket.Store, bucket.Record, user).ChangeOwnerAsync(default);

        Assert.Equal("AccessDenied", await GetErrorAsync(Client.GetObjectAsync(Name, "k")));
        Assert.Equal("AccessDenied", await PostSignedFormAsync(Client));
        Assert.Contains($"cairn s3 bucket transfer {Name} {user}", await RunAsync("info"));

        // A backup from this time must not give the previous owner its objects back.
        bucket = await OpenBucketAsync(cluster, new());
        Assert.Equal(["alice"], bucket.Store.Transfer.ExportBucket(bucket.Record).Settings.FormerOwners);

        string output = await RunAsync("transfer", user);
        Assert.Contains("passed on 3 ", output);
        Assert.Contains("the policy allows s3:PutObject on * to *", output);
        Assert.Equal("AccessDenied", await GetErrorAsync(Client.GetObjectAsync(Name, "k", oldVersion)));
        Assert.Equal("AccessDenied", await GetErrorAsync(ListKeysAsync()));
        await heir.DeleteBucketPolicyAsync(Name);
        Assert.Equal(
            "AccessDenied",
            await GetErrorAsync(Client.AbortMultipartUploadAsync(Name, "upload", upload.UploadId))
        );
        Assert.DoesNotContain((await Client.ListBucketsAsync()).Buckets ?? [], listed => listed.BucketName == Name);

        await heir.CompleteMultipartUploadAsync(upload);
        (await heir.GetObjectAsync(Name, "upload")).Dispose();
        (await heir.GetObjectAsync(Name, "k", oldVersion)).Dispose();
        Assert.Equal(Name, Assert.Single((await heir.ListBucketsAsync()).Buckets).BucketName);
    }

    [Fact]
    public async Task Emptying_records_that_it_bypasses_a_retention_in_governance_mode()
    {
        await EnableObjectLockAsync();
        await PutLockedAsync("governed", ObjectLockMode.Governance, days: 5);

        await RunAsync("empty", Confirm);

        Assert.Matches($"s3 bucket empty {Name} # owner alice; .*1 in governance", await S3.Cluster.CairnAsync("log"));
    }

    [Fact]
    public async Task Compression_is_not_switched_off_by_a_command_without_a_state() =>
        ErrorAssert.Printed(ErrorCode.Usage, await FailAsync("compression"));

    [Fact]
    public async Task An_invalid_document_is_shown_safely_and_can_be_removed()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await SetDocumentAsync(cluster, "policy", "\e[2J\nowner:       bob");

        Assert.Contains("    \\x1b[2J\n    owner:       bob", await RunAsync("info"));
        await RunAsync("rm-document", "policy");
        await PutAsync("k", "x");
    }

    [Fact]
    public async Task A_bucket_that_has_the_objects_of_another_is_not_emptied()
    {
        await PutAsync("k", "x");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        BucketRecord alias = new(bucket.Record) { Name = $"alias-{Name}", Owner = "nobody" };
        await bucket.Store.Catalog.UpdateAsync(Plant, default);

        CliResult refusal = await S3.Cluster.TryCairnAsync("s3", "bucket", "rm", alias.Name, Confirm);
        await bucket.Store.Catalog.RemoveAliasAsync(alias, default);

        ErrorAssert.Printed(ErrorCode.Refused, refusal.Error, "tampered");
        Assert.Equal(["k"], await ListKeysAsync());

        Task<bool> Plant(Buckets.Catalog.CatalogTransaction transaction)
        {
            transaction.Set($"bucket/{alias.Name}", alias);
            return Task.FromResult(true);
        }
    }

    [Fact]
    public async Task A_damaged_bucket_does_not_hide_the_others()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        await bucket.Store.Pool.RemoveAsync($"index.{bucket.Record.Id}");

        CliResult listing = await S3.Cluster.TryCairnAsync("s3", "buckets");
        await bucket.Index.Map.Editor.CreateRootAsync(default);

        Assert.Contains(Name, listing.Output);
        Assert.Contains($"the usage of bucket '{Name}' is unknown", listing.Error);
    }

    [Fact]
    public async Task The_settings_limit_each_kind_of_retention_and_give_new_users_a_quota()
    {
        const string TooLong = "InvalidRetentionPeriod";
        await EnableObjectLockAsync(defaultDays: 30);
        Assert.Equal(TooLong, await GetErrorAsync(PutLockedAsync("k", ObjectLockMode.Compliance, days: 37_000)));

        CliResult set = await SetAsync("--max-retention", "10d", "--default-max-objects", "7");
        try
        {
            Assert.Contains($"bucket '{Name}' has a longer default retention", set.Error);
            Assert.Equal(TooLong, await GetErrorAsync(PutLockedAsync("k", ObjectLockMode.Governance, days: 11)));
            Assert.Equal(TooLong, await GetErrorAsync(EnableObjectLockAsync(defaultDays: 11)));

            await PutAsync("k", "x");
            GetObjectMetadataResponse head = await Client.GetObjectMetadataAsync(Name, "k");
            Assert.Equal(10, Math.Round((head.ObjectLockRetainUntilDate - head.LastModified)!.Value.TotalDays));

            PutObjectRetentionRequest extension = new()
            {
                BucketName = Name,
                Key = "k",
                Retention = new() { Mode = ObjectLockRetentionMode.Governance, RetainUntilDate = GetDate(days: 11) },
            };
            Assert.Equal(TooLong, await GetErrorAsync(Client.PutObjectRetentionAsync(extension)));

            await S3.Cluster.CairnAsync("s3", "user", "create", $"u{Name}");
            Assert.Matches($"u{Name} .* 7 objects", await S3.Cluster.CairnAsync("s3", "usage"));
        }
        finally
        {
            await SetAsync("--max-retention", "100y", "--default-max-objects", "none");
        }

        Assert.Matches(@"36525 days\n.*none", await S3.Cluster.CairnAsync("s3", "settings", "show"));

        Task<CliResult> SetAsync(params string[] options) =>
            S3.Cluster.TryCairnAsync(["s3", "settings", "set", .. options]);
    }

    [Theory]
    [InlineData("bulk", "cairn s3 setup --data-pool other")]
    [InlineData("s3", "rename it back")]
    public async Task Renaming_a_pool_of_S3_needs_a_confirmation(string pool, string advice)
    {
        CliResult refusal = await S3.Cluster.TryCairnAsync("pool", "rename", pool, "other");
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, refusal.Error, advice);
    }

    [Fact]
    public async Task A_plus_sign_in_the_source_of_a_copy_is_a_space()
    {
        await AllowAnyoneAsync();
        await PutAsync("a b", "space");
        await PutAsync("a+b", "plus");

        Assert.Equal("OK", await SendAsync("PUT", "by-s5cmd", body: null, $"x-amz-copy-source: {Name}/a+b"));
        await Client.CopyObjectAsync(Name, "a+b", Name, "by-sdk");

        Assert.Equal("space"u8.ToArray(), await ReadAsync(Client, new() { Key = "by-s5cmd" }));
        Assert.Equal("plus"u8.ToArray(), await ReadAsync(Client, new() { Key = "by-sdk" }));
    }

    [Fact]
    public async Task A_new_tag_of_the_bucket_does_not_fail_an_upload_in_progress()
    {
        await AllowAnyoneAsync();
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        List<Tag> tags = [new() { Key = "team", Value = "a" }];

        Assert.Equal("OK", await PutWithPauseAsync(cluster, () => Clients[1].PutBucketTaggingAsync(Name, tags)));
    }

    [Fact]
    public async Task The_gateway_answers_probes_and_no_new_bucket_can_have_their_URLs()
    {
        Assert.Equal("OK", await SendAsync("GET", "/_health/ready", body: null));
        Assert.Equal("OK", await SendAsync("HEAD", "/minio/health/live", body: null));
        Assert.Equal("InvalidBucketName", await GetErrorAsync(Client.PutBucketAsync("healthz")));
    }

    private static DateTime GetDate(int days) => TimeProvider.System.GetUtcNow().UtcDateTime.AddDays(days);

    private Task<string> RunAsync(string command, params string[] arguments) =>
        S3.Cluster.CairnAsync(["s3", "bucket", command, Name, .. arguments]);

    private async Task<string> FailAsync(string command, params string[] arguments) =>
        (await S3.Cluster.TryCairnAsync(["s3", "bucket", command, Name, .. arguments])).Error;

    private async Task SetDocumentAsync(CairnClient cluster, string name, string text)
    {
        Bucket bucket = await OpenBucketAsync(cluster, new());
        await bucket.Store.Catalog.UpdateBucketAsync(bucket.Record, record => record.Documents[name] = text, default);
    }

    private Task<PutBucketVersioningResponse> EnableVersioningAsync() =>
        Client.PutBucketVersioningAsync(
            new()
            {
                BucketName = Name,
                VersioningConfig = new() { Status = VersionStatus.Enabled },
            }
        );

    private async Task EnableObjectLockAsync(int? defaultDays = null)
    {
        ObjectLockConfiguration configuration = new() { ObjectLockEnabled = ObjectLockEnabled.Enabled };
        if (defaultDays is not null)
        {
            DefaultRetention retention = new() { Mode = ObjectLockRetentionMode.Governance, Days = defaultDays };
            configuration.Rule = new() { DefaultRetention = retention };
        }

        await EnableVersioningAsync();
        await Client.PutObjectLockConfigurationAsync(
            new() { BucketName = Name, ObjectLockConfiguration = configuration }
        );
    }

    private Task<PutObjectResponse> PutLockedAsync(string key, ObjectLockMode mode, int days) =>
        Client.PutObjectAsync(
            new()
            {
                BucketName = Name,
                Key = key,
                ContentBody = new string('x', 5000),
                ObjectLockMode = mode,
                ObjectLockRetainUntilDate = GetDate(days),
            }
        );
}

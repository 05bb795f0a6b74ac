using System.Security.Cryptography;
using System.Text.Json;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Backups.Buckets;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Control;
using Cairn.InProcess;
using Cairn.Maps.Commands;
using Google.Protobuf;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Runs `cairn s3 bucket copy` with a gateway as the other service.</summary>
public sealed class BucketCopyTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private static readonly string[] OddKeys = ["a b+c%2F&é😀", "dir/", "./dot", "x//y/../z", "tab\tkey"];

    private static readonly JsonSerializerOptions Json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    private string Copy => $"{Name}-copy";

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_copy_has_the_same_versions_and_follows_their_changes(bool isImport)
    {
        await PutAsync("k", "the null version");
        await EnableObjectLockAsync();
        string second = (await PutAsync("k", new string('x', 9000))).VersionId;
        await Client.DeleteObjectAsync(Name, "k");
        await Client.CompleteMultipartUploadAsync(await UploadPartAsync("parts"));
        await Task.WhenAll(OddKeys.Select(key => PutAsync(key, key)));
        await PutAsync("empty", "");
        PutObjectRequest decorated = new()
        {
            BucketName = Name,
            Key = "decorated",
            ContentBody = "text",
            ContentType = "text/x-test",
            Headers =
            {
                CacheControl = "no-cache",
                ContentLanguage = "de",
                ["Expires"] = "Thu, 01 Jan 2099 00:00:00 GMT",
            },
            Metadata = { ["color"] = "blue" },
            TagSet = [new() { Key = "a b", Value = "c=d" }],
            ObjectLockMode = ObjectLockMode.Governance,
            ObjectLockRetainUntilDate = new DateTime(2099, 1, 1, 0, 0, 0, DateTimeKind.Utc),
        };
        string locked = (await Client.PutObjectAsync(decorated)).VersionId;

        BucketCopyResult first = await CopyAsync(isImport, "--compare-content");
        Assert.Equal((11, 0, true), (first.Copied, first.Unverified, first.IsEqual));
        Assert.Equal(await DescribeAsync(Name, isImport), await DescribeAsync(Copy, isImport));

        await Client.DeleteObjectAsync(Name, "k", second);
        await PutAsync("empty", "no longer");
        await SetTagAsync(Name, "parts", "new");
        await Client.PutObjectLegalHoldAsync(
            new()
            {
                BucketName = Name,
                Key = "parts",
                LegalHold = new() { Status = ObjectLockLegalHoldStatus.On },
            }
        );

        BucketCopyResult next = await CopyAsync(isImport);
        Assert.Equal((1, 1, 1, true), (next.Copied, next.Updated, next.Removed, next.IsEqual));
        Assert.Equal(isImport ? 9 : 3, next.Keys);
        Assert.Equal(await DescribeAsync(Name, isImport), await DescribeAsync(Copy, isImport));

        await Client.DeleteObjectAsync(
            new()
            {
                BucketName = Name,
                Key = "decorated",
                VersionId = locked,
                BypassGovernanceRetention = true,
            }
        );
        BucketCopyResult last = await CopyAsync(isImport);
        Assert.Equal((0, 0, 0, 1), (last.Copied, last.Updated, last.Removed, last.Kept));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task What_others_have_written_in_the_destination_is_never_lost(bool isImport)
    {
        await Task.WhenAll("abcd".Select(key => PutAsync($"{key}", "old")));
        await CopyAsync(isImport);
        foreach (string key in new[] { "a", "b", "new" })
        {
            await Client.PutObjectAsync(
                new()
                {
                    BucketName = Copy,
                    Key = key,
                    ContentBody = "theirs",
                }
            );
        }

        await PutAsync("a", "changed");
        await PutAsync("c", "changed");
        await Client.DeleteObjectAsync(Name, "b");
        await Client.DeleteObjectAsync(Name, "d");

        // The key that has failed is reported again, although it has not changed since.
        Assert.Equal("a", Assert.Single((await CopyAsync(isImport)).Problems).Key);
        Assert.Equal("a", Assert.Single((await CopyAsync(isImport)).Problems).Key);
        Assert.Contains("bucket-copy", await GetHealthAsync());
        ListObjectsResponse listing = await Client.ListObjectsAsync(Copy);
        Assert.Equal(["a 6", "b 6", "c 7", "new 6"], listing.S3Objects.Select(static o => $"{o.Key} {o.Size}"));

        await Client.DeleteObjectAsync(Copy, "a");
        Assert.Equal(1, (await CopyAsync(isImport)).Copied);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Encrypted_versions_are_copied_only_with_their_keys(bool isImport)
    {
        await TestRecoveryKey.InstallAsync(S3.Cluster);
        await EnableObjectLockAsync();
        string unreadable = (
            await Clients[1]
                .PutObjectAsync(
                    new()
                    {
                        BucketName = Name,
                        Key = "customer",
                        ContentBody = "secret",
                        ServerSideEncryptionCustomerMethod = ServerSideEncryptionCustomerMethod.AES256,
                        ServerSideEncryptionCustomerProvidedKey = Convert.ToBase64String(new byte[32]),
                    }
                )
        ).VersionId;
        await PutAsync("customer", "a later version");
        await Client.PutObjectAsync(
            new()
            {
                BucketName = Name,
                Key = "managed",
                InputStream = new MemoryStream(RandomNumberGenerator.GetBytes(70_000)),
                ServerSideEncryptionMethod = ServerSideEncryptionMethod.AES256,
            }
        );

        Assert.Equal(["customer", "managed"], (await CopyAsync(isImport)).Problems.Select(static p => p.Key));
        BucketCopyResult asGateway = await CopyAsync(isImport, "--id", "s3");
        Assert.Equal((1, 1), (asGateway.Copied, asGateway.FailedKeys));

        await Client.DeleteObjectAsync(Name, "customer", unreadable);
        Assert.True((await CopyAsync(isImport, "--id", "s3", "--compare-content")).IsEqual);
        Assert.Equal(await DescribeAsync(Name, isImport), await DescribeAsync(Copy, isImport));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Content_headers_are_copied_without_being_reformatted(bool isImport)
    {
        // The SDK would reformat these, so they are written and read without it. Each character is one byte.
        Pair[] headers =
        [
            new() { Name = "cache-control", Value = "max-age=60,public" },
            new() { Name = "content-disposition", Value = "attachment;filename=\"\u00c3\u00a9\"" },
            new() { Name = "content-encoding", Value = "gzip,br" },
            new() { Name = "content-language", Value = "de,en" },
            new() { Name = "content-type", Value = "text/plain;charset=utf-8" },
            new() { Name = "expires", Value = "Thursday, 01-Jan-37 00:00:00 GMT" },
            new() { Name = "x-amz-meta-name", Value = "\u00c3\u00a9" },
        ];
        await PutAsync("whole", "data");
        await Client.CompleteMultipartUploadAsync(await UploadPartAsync("parts"));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket source = await OpenBucketAsync(cluster, new());
        string[] keys = ["whole", "parts"];
        await Task.WhenAll(keys.Select(key => source.ModifyAsync(key, versionId: null, SetHeaders, default)));

        Assert.Empty((await CopyAsync(isImport)).Problems);

        BucketRecord? record = await (await source.Store.Catalog.GetViewAsync()).FindBucketAsync(Copy, default);
        foreach (string key in keys)
        {
            ObjectRecord? copy = await source.Store.Open(record!).FindAsync(key, versionId: null, default);
            Assert.Empty(headers.Except(copy!.Headers));
        }

        void SetHeaders(ObjectRecord? version)
        {
            version!.Headers.Clear();
            version.Headers.Add(headers);
        }
    }

    [Fact]
    public async Task Data_that_does_not_match_its_ETag_and_keys_that_the_SDK_would_alter_are_not_copied()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        ObjectRecord wrong = new() { Owner = "alice", Etag = new string('0', 32) };
        await bucket.PutAsync(
            "k",
            new Payload(new MemoryStream(new byte[9000]), 9000),
            () => wrong,
            check: null,
            default
        );

        await bucket.PutAsync("/k", new Payload(Stream.Null, 0), () => new() { Owner = "alice" }, check: null, default);

        Assert.Collection(
            (await CopyAsync(isImport: false)).Problems,
            problem => Assert.Contains("slash", problem.Reason),
            problem => Assert.Contains("ETag", problem.Reason)
        );
        Assert.Empty(await DescribeAsync(Copy, hasSameIds: false));

        await Client.DeleteObjectAsync(Name, "k");
        await bucket.DeleteAsync("/k", versionId: null, "alice", bypassGovernance: false, check: null, default);
        Assert.True((await CopyAsync(isImport: false)).IsEqual);
    }

    [Fact]
    public async Task A_repetition_continues_at_the_checkpoint_and_still_examines_the_earlier_keys()
    {
        await PutAsync("a", "1");
        await CopyAsync(isImport: true);
        await SetTagAsync(Name, "a", "changed after the interruption");
        await PutAsync("z", "2");

        string summary = $"{GetUrl(Name)} to {Copy}";
        OperationRequest request = new()
        {
            Kind = OperationKind.BucketCopy,
            Key = CopyPlan.GetDigest(summary),
            Summary = summary,
        };
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await using (var interrupted = await MonitorOperationChannel.For(cluster).StartAsync(request, default))
        {
            interrupted.SetCheckpoint(new OperationCheckpoint { Cursor = ByteString.CopyFromUtf8("m") });
        }

        CliResult result = await RunAsync(isImport: true);

        Assert.Contains("after the key 'm'", result.Error);
        Assert.Contains("both sides are equal", result.Output);
        Assert.Equal(await DescribeAsync(Name, hasSameIds: false), await DescribeAsync(Copy, hasSameIds: false));
    }

    [Fact]
    public async Task An_import_stops_at_the_quota_and_keeps_tags_that_were_changed_in_the_destination()
    {
        await PutAsync("a", "1");
        await CopyAsync(isImport: true);
        await SetTagAsync(Copy, "a", "theirs");
        await PutAsync("b", "too large");
        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Copy, "--max-size", "5");

        Assert.Contains("quota", (await RunAsync(isImport: true)).Error);

        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Copy);
        BucketCopyResult result = await CopyAsync(isImport: true);
        Assert.Equal((1, 0), (result.Copied, result.Updated));
    }

    [Fact]
    public async Task Copies_that_a_restored_source_lacks_are_destroyed_only_after_a_confirmation()
    {
        await PutAsync("k", "old");
        await CopyAsync(isImport: false);
        await PutAsync("k", "newer");
        await PutAsync("new", "newer");
        await CopyAsync(isImport: false);

        await PutAsync("k", "old");
        await Client.DeleteObjectAsync(Name, "new");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket source = await OpenBucketAsync(cluster, new());
        await source.Store.Catalog.UpdateBucketAsync(source.Record, RestoreElsewhere, default);

        Assert.Equal(2, (await CopyAsync(isImport: false)).Unconfirmed);
        CliResult full = await RunAsync(isImport: false, "--full");
        Assert.Contains($"cairn s3 bucket copy {GetUrl(Copy)} NEW_BUCKET", full.Output);
        Assert.Equal(["k newer", "new newer"], await ReadCopyAsync());

        Assert.True((await CopyAsync(isImport: false, "--yes-i-really-mean-it")).IsEqual);
        Assert.Equal(["k old"], await ReadCopyAsync());

        static void RestoreElsewhere(BucketRecord bucket)
        {
            bucket.Restored = new RestoreOrigin { Backup = "backup", OriginalCreatedMs = bucket.CreatedMs };
            bucket.CreatedMs++;
        }
    }

    [Fact]
    public async Task An_empty_source_empties_the_destination_only_after_a_confirmation()
    {
        await PutAsync("k", "data");
        await CopyAsync(isImport: true);
        await Client.DeleteObjectAsync(Name, "k");

        Assert.Contains("is empty", Assert.Single((await CopyAsync(isImport: true)).Problems).Reason);
        Assert.Equal(1, (await CopyAsync(isImport: true, "--yes-i-really-mean-it")).Removed);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Kept_copies_survive_an_overwrite_and_do_not_stay_current(bool isImport)
    {
        await PutAsync("k", "first");
        await CopyAsync(isImport);
        await PutAsync("k", "good");
        await CopyAsync(isImport, "--keep-removed");
        Assert.Equal(["k good", "k first"], await ReadCopyAsync());

        await EnableObjectLockAsync();
        string bad = (await PutAsync("k", "bad")).VersionId;
        await CopyAsync(isImport, "--keep-removed");
        await Client.DeleteObjectAsync(Name, "k", bad);

        Assert.Equal(1, (await CopyAsync(isImport, "--keep-removed")).Copied);
        Assert.Equal(0, (await CopyAsync(isImport, "--keep-removed", "--full")).Copied);
        Assert.Equal(["k good", "k bad", "k good", "k first"], await ReadCopyAsync());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task What_a_client_has_copied_within_the_destination_is_foreign(bool isImport)
    {
        await PutAsync("k", "data");
        await CopyAsync(isImport);
        await Client.CopyObjectAsync(Copy, "k", Copy, "saved/k");

        BucketCopyResult result = await CopyAsync(isImport, "--full");

        Assert.Equal((0, 1), (result.Removed, result.ForeignKeys));
    }

    [Fact]
    public async Task Other_data_with_the_metadata_of_a_copy_is_reported()
    {
        await PutAsync("k", "good");
        await CopyAsync(isImport: false);
        GetObjectMetadataResponse head = await Client.GetObjectMetadataAsync(Copy, "k");
        await Client.PutObjectAsync(
            new()
            {
                BucketName = Copy,
                Key = "k",
                ContentBody = "evil",
                Metadata = { ["cairn-origin"] = head.Metadata["cairn-origin"] },
            }
        );

        Assert.Contains("differs", Assert.Single((await CopyAsync(isImport: false, "--full")).Problems).Reason);

        await Client.DeleteObjectAsync(Copy, "k");
        Assert.True((await CopyAsync(isImport: false)).IsEqual);
    }

    /// <summary>Returns the key and the text of each version in the destination, in the order of the listing.</summary>
    private async Task<List<string>> ReadCopyAsync()
    {
        List<string> lines = [];
        foreach (S3ObjectVersion version in (await Client.ListVersionsAsync(Copy)).Versions ?? [])
        {
            using GetObjectResponse read = await Client.GetObjectAsync(Copy, version.Key, version.VersionId);
            using StreamReader reader = new(read.ResponseStream);
            lines.Add($"{version.Key} {await reader.ReadToEndAsync()}");
        }

        return lines;
    }

    private string GetUrl(string bucket) => $"{S3.Gateways[0].GetUrl(isHttps: false)}/{bucket}";

    private Task<CliResult> RunAsync(bool isImport, params string[] options)
    {
        ImmutableCredentials credentials = S3.User.GetCredentials();
        Environment.SetEnvironmentVariable("AWS_ACCESS_KEY_ID", credentials.AccessKey);
        Environment.SetEnvironmentVariable("AWS_SECRET_ACCESS_KEY", credentials.SecretKey);
        string[] buckets = isImport ? [GetUrl(Name), Copy, "--owner", "alice"] : [Name, GetUrl(Copy)];
        return S3.Cluster.TryCairnAsync(["s3", "bucket", "copy", .. buckets, .. options]);
    }

    private async Task<BucketCopyResult> CopyAsync(bool isImport, params string[] options)
    {
        CliResult run = await RunAsync(isImport, [.. options, "--format", "json"]);
        Assert.True(run.Output.Contains("problems", StringComparison.Ordinal), run.Output + run.Error);
        BucketCopyResult result = JsonSerializer.Deserialize<BucketCopyResult>(run.Output, Json)!;
        Assert.Equal(result.FailedKeys > 0, run.ExitCode != 0);
        return result;
    }

    private async Task EnableObjectLockAsync()
    {
        await Client.PutBucketVersioningAsync(
            new()
            {
                BucketName = Name,
                VersioningConfig = new() { Status = VersionStatus.Enabled },
            }
        );
        await Client.PutObjectLockConfigurationAsync(
            new()
            {
                BucketName = Name,
                ObjectLockConfiguration = new() { ObjectLockEnabled = ObjectLockEnabled.Enabled },
            }
        );
    }

    private Task<PutObjectTaggingResponse> SetTagAsync(string bucket, string key, string value) =>
        Client.PutObjectTaggingAsync(
            new()
            {
                BucketName = bucket,
                Key = key,
                Tagging = new() { TagSet = [new() { Key = "state", Value = value }] },
            }
        );

    /// <summary>Returns a line for each version, with everything that a copy must preserve.</summary>
    private async Task<List<string>> DescribeAsync(string bucket, bool hasSameIds)
    {
        List<string> lines = [];
        foreach (S3ObjectVersion version in (await Client.ListVersionsAsync(bucket)).Versions ?? [])
        {
            string identity = hasSameIds ? $"{version.VersionId} {version.LastModified:O}" : "";
            string details = version.IsDeleteMarker == true ? "marker" : await DescribeAsync(bucket, version);
            lines.Add($"{version.Key} {identity} {version.IsLatest} {version.ETag} {details}");
        }

        return lines;
    }

    private async Task<string> DescribeAsync(string bucket, S3ObjectVersion version)
    {
        using GetObjectResponse read = await Client.GetObjectAsync(bucket, version.Key, version.VersionId);
        GetObjectTaggingResponse tags = await Client.GetObjectTaggingAsync(
            new()
            {
                BucketName = bucket,
                Key = version.Key,
                VersionId = version.VersionId,
            }
        );
        object?[] fields =
        [
            Convert.ToHexString(await SHA256.HashDataAsync(read.ResponseStream)),
            read.Headers.ContentType ?? "binary/octet-stream",
            read.Headers.CacheControl,
            read.ContentLanguage,
            read.ExpiresString,
            read.Metadata["color"],
            read.ObjectLockMode,
            read.ObjectLockRetainUntilDate,
            read.ObjectLockLegalHoldStatus,
            read.ServerSideEncryptionMethod,
            .. (tags.Tagging ?? []).Select(static tag => $"{tag.Key}={tag.Value}"),
        ];
        return string.Join(' ', fields);
    }
}

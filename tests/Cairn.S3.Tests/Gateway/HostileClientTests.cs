using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Client;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Sends the requests with which a client might get around a policy or a quota.</summary>
public sealed class HostileClientTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    [Theory]
    [InlineData("data\r\n--B--\r\n", true)]
    [InlineData("data\r\n--B\r\nContent-Disposition: form-data; name=submit\r\n\r\nSend\r\n--B--\r\n", true)]
    [InlineData("data\r\n--Bx more\r\n\r\ndata\r\n--B--\r\n", false)]
    [InlineData("data\r\n--B", false)]
    public async Task A_form_is_stored_only_if_it_is_valid_up_to_its_end(string fileAndRest, bool isValid)
    {
        await AllowAnyoneAsync();
        using StringContent form = new(
            "--B\r\nContent-Disposition: form-data; name=key\r\n\r\nk\r\n"
                + $"--B\r\nContent-Disposition: form-data; name=file\r\n\r\n{fileAndRest}",
            System.Net.Http.Headers.MediaTypeHeaderValue.Parse("multipart/form-data; boundary=B")
        );

        Assert.Equal(isValid, await SendAsync("POST", $"/{Name}", form) == "OK");
        Assert.Equal(isValid ? ["k"] : [], await ListKeysAsync());
    }

    [Theory]
    [InlineData(
        """
            "Action": "s3:PutObject", "Condition": {"Null": {"s3:if-none-match": "true"}}
            """,
        "PUT",
        "k",
        "if-none-match: \"bogus\""
    )]
    [InlineData(
        """
            "Action": "s3:DeleteObject"
            """,
        "DELETE",
        "k?versionId=null"
    )]
    [InlineData(
        """
            "Action": "s3:GetObjectTagging"
            """,
        "PUT",
        "copy",
        "x-amz-copy-source: BUCKET/k"
    )]
    [InlineData(
        """
            "Action": "s3:GetObjectVersionAttributes"
            """,
        "GET",
        "k?attributes&versionId=null",
        "x-amz-object-attributes: ETag"
    )]
    public async Task A_denial_cannot_be_bypassed(string denied, string method, string path, params string[] headers)
    {
        await Client.PutObjectAsync(
            new()
            {
                BucketName = Name,
                Key = "k",
                ContentBody = "x",
                TagSet = [new() { Key = "a", Value = "b" }],
            }
        );
        await AllowAnyoneAsync(denied: denied);

        Assert.Equal(
            "AccessDenied",
            await SendAsync(method, path, null, [.. headers.Select(h => h.Replace("BUCKET", Name))])
        );
    }

    [Fact]
    public async Task A_writer_can_neither_publish_an_object_nor_add_to_the_upload_of_another_user()
    {
        await AllowAnyoneAsync("s3:PutObject");
        using AmazonS3Client eve = S3.Gateways[0].Connect(await InProcessGateway.CreateUserAsync(S3.Cluster, "eve"));
        string id = (await eve.InitiateMultipartUploadAsync(Name, "k")).UploadId;

        Assert.Equal("AccessDenied", await SendAsync("PUT", $"k?partNumber=1&uploadId={id}", null));
        Assert.Equal("AccessDenied", await SendAsync("PUT", "k", null, "x-amz-acl: public-read"));
    }

    [Theory]
    [InlineData("StringEquals", "secret")]
    [InlineData("StringNotEquals", "public")]
    public async Task A_condition_on_the_source_applies_to_the_copy_of_a_part(string comparison, string key)
    {
        await PutAsync("secret", "x");
        await PutAsync("public", "y");
        await AllowAnyoneAsync();
        using HttpResponseMessage created = await Anonymous.PostAsync(
            $"{S3.Gateways[0].GetUrl(false)}/{Name}/k?uploads",
            null
        );
        string id = GetField(await created.Content.ReadAsStringAsync(), "UploadId");
        string part = $"k?partNumber=1&uploadId={id}";

        await AllowAnyoneAsync(
            denied: $$"""
            "Action": "s3:PutObject", "Condition": {"{{comparison}}": {"s3:x-amz-copy-source": "{{Name}}/{{key}}"} }
            """
        );

        Assert.Equal("AccessDenied", await SendAsync("PUT", part, null, $"x-amz-copy-source: {Name}/secret"));
        Assert.Equal("AccessDenied", await SendAsync("PUT", part, null, $"x-amz-copy-source: /{Name}/%73ecret"));
        Assert.Equal("OK", await SendAsync("PUT", part, null, $"x-amz-copy-source: {Name}/public"));
    }

    [Theory]
    [InlineData("x-amz-algorithm")]
    [InlineData("x-amz-credential")]
    [InlineData("x-amz-date")]
    [InlineData("x-amz-expires")]
    [InlineData("x-amz-signature")]
    [InlineData("x-amz-signedheaders")]
    public async Task Only_a_verified_signature_supplies_its_fields_to_a_policy(string field)
    {
        await PutAsync("k", "x");
        await AllowAnyoneAsync(
            denied: $$"""
            "Action": "s3:GetObject", "Condition": {"Null": {"s3:{{field}}": "true"} }
            """
        );

        Assert.Equal("AccessDenied", await SendAsync("GET", "k", null, $"{field}: 1"));

        string url = await Client.GetPreSignedURLAsync(
            new()
            {
                BucketName = Name,
                Key = "k",
                Protocol = Amazon.S3.Protocol.HTTP,
                Expires = DateTime.UtcNow.AddHours(1),
            }
        );
        Assert.Equal("x", await Anonymous.GetStringAsync(url));
    }

    [Fact]
    public async Task A_policy_sees_the_metadata_that_a_copy_stores()
    {
        const string Red = "x-amz-meta-team: red";
        await PutAsync("plain", "x");
        await AllowAnyoneAsync(
            denied: """
            "Action": "s3:PutObject", "Condition": {"StringNotEquals": {"s3:x-amz-meta-team": "red"}}
            """
        );
        string source = $"x-amz-copy-source: {Name}/plain";

        Assert.Equal("AccessDenied", await SendAsync("PUT", "red", null, source, Red));
        Assert.Equal("OK", await SendAsync("PUT", "red", null, source, Red, "x-amz-metadata-directive: REPLACE"));
        Assert.Equal("OK", await SendAsync("PUT", "inherited", null, $"x-amz-copy-source: {Name}/red"));
    }

    [Fact]
    public async Task A_completion_cannot_claim_an_encryption_that_the_upload_lacks()
    {
        await AllowAnyoneAsync();
        using HttpResponseMessage created = await Anonymous.PostAsync(
            $"{S3.Gateways[0].GetUrl(false)}/{Name}/k?uploads",
            null
        );
        string id = GetField(await created.Content.ReadAsStringAsync(), "UploadId");

        Assert.Equal(
            "InvalidArgument",
            await SendAsync("POST", $"k?uploadId={id}", null, "x-amz-server-side-encryption: AES256")
        );
    }

    [Fact]
    public async Task A_slow_upload_does_not_commit_under_an_old_configuration()
    {
        await AllowAnyoneAsync();
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();

        Assert.Equal("SlowDown", await PutWithPauseAsync(cluster, () => Clients[1].DeleteBucketPolicyAsync(Name)));
        Assert.Empty(await ListKeysAsync());
    }

    [Fact]
    public async Task Neither_concurrency_nor_open_uploads_nor_a_body_without_a_length_get_around_a_quota()
    {
        await AllowAnyoneAsync();
        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Name, "--max-objects", "5", "--max-size", "1000");
        await Task.WhenAll(Enumerable.Range(0, 40).Select(i => SendAsync("PUT", $"{i}", null)));
        Assert.InRange((await ListKeysAsync()).Length, 1, 5);

        Assert.Equal(
            "QuotaExceeded",
            await SendAsync("POST", "k?uploads", null, $"x-amz-meta-a: {new string('x', 2000)}")
        );
        Assert.Equal(
            "EntityTooLarge",
            await SendAsync("PUT", "k", new ByteArrayContent(new byte[2000]), "transfer-encoding: chunked")
        );
    }

    [Fact]
    public async Task Overwriting_a_key_does_not_leave_more_garbage_than_the_quota()
    {
        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Name, "--max-size", "12000");
        for (int i = 0; i < 10; i++)
        {
            await PutAsync("k", $"{i}".PadRight(5000));
        }

        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Assert.Equal(3, (await ListPiecesAsync(cluster)).Length);
        Assert.Equal(9, await ReadValueAsync(Clients[1], "k"));
    }

    [Fact]
    public async Task The_quota_of_a_user_covers_all_buckets_at_once()
    {
        Amazon.Runtime.AWSCredentials user = await InProcessGateway.CreateUserAsync(S3.Cluster, "carol");
        using AmazonS3Client carol = S3.Gateways[0].Connect(user),
            elsewhere = S3.Gateways[1].Connect(user);
        await S3.Cluster.CairnAsync("s3", "quota", "user", "carol", "--max-size", "10");
        await Task.WhenAll(carol.PutBucketAsync("carol1"), carol.PutBucketAsync("carol2"));
        Task<string?> WriteAsync(string bucket, string key = "k", AmazonS3Client? client = null) =>
            GetErrorAsync(
                (client ?? carol).PutObjectAsync(
                    new()
                    {
                        BucketName = bucket,
                        Key = key,
                        ContentBody = "123456",
                    }
                )
            );

        Assert.Equal((null, "QuotaExceeded"), (await WriteAsync("carol1"), await WriteAsync("carol2")));
        await carol.DeleteObjectAsync("carol1", "k");
        Assert.Null(await WriteAsync("carol2"));

        // Deleting what another gateway has written creates no room.
        await carol.DeleteObjectAsync("carol2", "k");
        Assert.Null(await WriteAsync("carol1", "k", elsewhere));
        await carol.DeleteObjectAsync("carol1", "k");
        Assert.Equal((null, "QuotaExceeded"), (await WriteAsync("carol2", "a"), await WriteAsync("carol2", "b")));
    }

    [Fact]
    public async Task A_client_that_disconnects_after_its_last_byte_leaves_no_data_without_an_object()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        using CancellationTokenSource connection = new();
        ObjectRecord Disconnect()
        {
            connection.Cancel();
            return new() { Owner = "alice" };
        }

        await bucket.PutAsync("k", new(new MemoryStream(new byte[5000]), 5000), Disconnect, null, connection.Token);

        Assert.Equal(["k"], await ListKeysAsync());
    }

    [Fact]
    public async Task Removing_a_bucket_does_not_free_the_quota_before_the_data_of_its_uploads()
    {
        await UploadPartAsync("k");
        InitiateMultipartUploadResponse[] others = await Task.WhenAll(
            Enumerable.Range(100, 400).Select(i => Client.InitiateMultipartUploadAsync(Name, $"{i}"))
        );
        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Name, "--max-size", "12000");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        string piece = Assert.Single(await ListPiecesAsync(cluster));
        Bucket bucket = await OpenBucketAsync(cluster, new());

        // These aborts race with those of the removal, and must not end it early.
        Task removal = Client.DeleteBucketAsync(Name);
        await Parallel.ForEachAsync(
            others,
            new ParallelOptions { MaxDegreeOfParallelism = 16 },
            async (upload, token) => await bucket.Uploads.AbortIfOpenAsync(upload.Key, upload.UploadId, token)
        );
        await removal;

        PoolContext data = await OpenDataPoolAsync(cluster);
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => data.StatAsync(piece));
    }

    [Theory]
    [InlineData("mallory", "user suspend mallory")]
    [InlineData("trudy", "key rm trudy KEY")]
    public async Task A_slow_upload_does_not_commit_after_its_user_has_lost_access(string name, string command)
    {
        await AllowAnyoneAsync();
        Amazon.Runtime.AWSCredentials user = await InProcessGateway.CreateUserAsync(S3.Cluster, name);
        using AmazonS3Client client = S3.Gateways[0].Connect(user);
        Uri url = new(
            await client.GetPreSignedURLAsync(
                new()
                {
                    BucketName = Name,
                    Key = "k",
                    Verb = HttpVerb.PUT,
                    Expires = DateTime.UtcNow.AddDays(1),
                }
            )
        );
        string[] arguments = ["s3", .. command.Replace("KEY", (await user.GetCredentialsAsync()).AccessKey).Split(' ')];
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();

        Assert.Equal(
            "AccessDenied",
            await PutWithPauseAsync(cluster, () => S3.Cluster.CairnAsync(arguments), url.PathAndQuery)
        );
    }
}

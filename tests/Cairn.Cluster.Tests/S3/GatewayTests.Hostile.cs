using System.IO.Pipelines;
using System.Xml.Linq;
using Amazon.S3;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.S3;

// This part sends the requests with which a client might get around a policy or a quota.
public sealed partial class GatewayTests
{
    private readonly HttpClient _anonymous = new(new SocketsHttpHandler { UseProxy = false }) { Timeout = Timeout.InfiniteTimeSpan };

    [Theory]
    [InlineData("""
        "Action": "s3:PutObject", "Condition": {"Null": {"s3:if-none-match": "true"}}
        """, "PUT", "k", "if-none-match: \"bogus\"")]
    [InlineData("""
        "Action": "s3:DeleteObject"
        """, "DELETE", "k?versionId=null")]
    [InlineData("""
        "Action": "s3:GetObjectTagging"
        """, "PUT", "copy", "x-amz-copy-source: BUCKET/k")]
    [InlineData("""
        "Action": "s3:GetObjectVersionAttributes"
        """, "GET", "k?attributes&versionId=null", "x-amz-object-attributes: ETag")]
    public async Task A_denial_cannot_be_bypassed(string denied, string method, string path, params string[] headers)
    {
        await Client.PutObjectAsync(
            new() { BucketName = _bucket, Key = "k", ContentBody = "x", TagSet = [new() { Key = "a", Value = "b" }] });
        await AllowAnyoneAsync(denied: denied);

        Assert.Equal("AccessDenied", await SendAsync(method, path, null, [.. headers.Select(h => h.Replace("BUCKET", _bucket))]));
    }

    [Fact]
    public async Task A_writer_can_neither_publish_an_object_nor_add_to_the_upload_of_another_user()
    {
        await AllowAnyoneAsync("s3:PutObject");
        using AmazonS3Client eve = s3.Gateways[0].Connect(await GatewayProcess.CreateUserAsync(s3.Cluster, "eve"));
        string id = (await eve.InitiateMultipartUploadAsync(_bucket, "k")).UploadId;

        Assert.Equal("AccessDenied", await SendAsync("PUT", $"k?partNumber=1&uploadId={id}", null));
        Assert.Equal("AccessDenied", await SendAsync("PUT", "k", null, "x-amz-acl: public-read"));
    }

    [Fact]
    public async Task A_completion_cannot_claim_an_encryption_that_the_upload_lacks()
    {
        await AllowAnyoneAsync();
        using HttpResponseMessage created = await _anonymous.PostAsync($"{s3.Gateways[0].GetUrl(false)}/{_bucket}/k?uploads", null);
        string id = GetField(await created.Content.ReadAsStringAsync(), "UploadId");

        Assert.Equal("InvalidArgument", await SendAsync("POST", $"k?uploadId={id}", null, "x-amz-server-side-encryption: AES256"));
    }

    [Fact]
    public async Task A_slow_upload_does_not_commit_under_an_old_configuration()
    {
        await AllowAnyoneAsync();
        await using CairnClient cluster = await s3.Cluster.ConnectAsync();

        Assert.Equal("SlowDown", await PutWithPauseAsync(cluster, () => _clients[1].DeleteBucketPolicyAsync(_bucket)));
        Assert.Empty(await ListKeysAsync());
    }

    [Fact]
    public async Task Neither_concurrency_nor_open_uploads_nor_a_body_without_a_length_get_around_a_quota()
    {
        await AllowAnyoneAsync();
        await s3.Cluster.CairnAsync("s3", "quota", "bucket", _bucket, "--max-objects", "5", "--max-size", "1000");
        await Task.WhenAll(Enumerable.Range(0, 40).Select(i => SendAsync("PUT", $"{i}", null)));
        Assert.InRange((await ListKeysAsync()).Length, 1, 5);

        Assert.Equal("QuotaExceeded", await SendAsync("POST", "k?uploads", null, $"x-amz-meta-a: {new string('x', 2000)}"));
        Assert.Equal("EntityTooLarge", await SendAsync("PUT", "k", new ByteArrayContent(new byte[2000]), "transfer-encoding: chunked"));
    }

    [Fact]
    public async Task Overwriting_a_key_does_not_leave_more_garbage_than_the_quota()
    {
        await s3.Cluster.CairnAsync("s3", "quota", "bucket", _bucket, "--max-size", "12000");
        for (int i = 0; i < 10; i++)
        {
            await PutAsync("k", $"{i}".PadRight(5000));
        }

        await using CairnClient cluster = await s3.Cluster.ConnectAsync();
        Assert.Equal(3, (await ListPiecesAsync(cluster)).Length);
        Assert.Equal(9, await ReadValueAsync(_clients[1], "k"));
    }

    [Fact]
    public async Task The_quota_of_a_user_covers_all_buckets_at_once()
    {
        using AmazonS3Client carol = s3.Gateways[0].Connect(await GatewayProcess.CreateUserAsync(s3.Cluster, "carol"));
        await s3.Cluster.CairnAsync("s3", "quota", "user", "carol", "--max-size", "10");
        await Task.WhenAll(carol.PutBucketAsync("carol1"), carol.PutBucketAsync("carol2"));
        Task<string?> WriteAsync(string bucket) =>
            GetErrorAsync(carol.PutObjectAsync(new() { BucketName = bucket, Key = "k", ContentBody = "123456" }));

        Assert.Equal((null, "QuotaExceeded"), (await WriteAsync("carol1"), await WriteAsync("carol2")));
        await carol.DeleteObjectAsync("carol1", "k");
        Assert.Null(await WriteAsync("carol2"));
    }

    [Fact]
    public async Task A_client_that_disconnects_after_its_last_byte_leaves_no_data_without_an_object()
    {
        await using CairnClient cluster = await s3.Cluster.ConnectAsync();
        Buckets.Bucket bucket = await OpenBucketAsync(cluster, new());
        using CancellationTokenSource connection = new();
        Buckets.Records.ObjectRecord Disconnect()
        {
            connection.Cancel();
            return new();
        }

        await bucket.PutAsync("k", new(new MemoryStream(new byte[5000]), 5000), Disconnect, null, connection.Token);

        Assert.Equal(["k"], await ListKeysAsync());
    }

    [Fact]
    public async Task Removing_a_bucket_does_not_free_the_quota_before_the_data_of_its_uploads()
    {
        await UploadPartAsync("k");
        await s3.Cluster.CairnAsync("s3", "quota", "bucket", _bucket, "--max-size", "12000");
        await using CairnClient cluster = await s3.Cluster.ConnectAsync();
        string piece = Assert.Single(await ListPiecesAsync(cluster));

        await Client.DeleteBucketAsync(_bucket);

        PoolContext data = await OpenDataPoolAsync(cluster);
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => data.StatAsync(piece));
    }

    [Theory]
    [InlineData("mallory", "user suspend mallory")]
    [InlineData("trudy", "key rm trudy KEY")]
    public async Task A_slow_upload_does_not_commit_after_its_user_has_lost_access(string name, string command)
    {
        await AllowAnyoneAsync();
        Amazon.Runtime.AWSCredentials user = await GatewayProcess.CreateUserAsync(s3.Cluster, name);
        using AmazonS3Client client = s3.Gateways[0].Connect(user);
        Uri url = new(await client.GetPreSignedURLAsync(
            new() { BucketName = _bucket, Key = "k", Verb = HttpVerb.PUT, Expires = DateTime.UtcNow.AddDays(1) }));
        string[] arguments = ["s3", .. command.Replace("KEY", (await user.GetCredentialsAsync()).AccessKey).Split(' ')];
        await using CairnClient cluster = await s3.Cluster.ConnectAsync();

        Assert.Equal("AccessDenied", await PutWithPauseAsync(cluster, () => s3.Cluster.CairnAsync(arguments), url.PathAndQuery));
    }

    private static string GetField(string xml, string name) => XElement.Parse(xml).Elements().Single(e => e.Name.LocalName == name).Value;

    /// <param name="denied">The members of a statement that denies something to everyone.</param>
    private Task<Amazon.S3.Model.PutBucketPolicyResponse> AllowAnyoneAsync(string action = "s3:*", string? denied = null)
    {
        string denial = denied is null ? "" : $$""", {"Effect": "Deny", "Principal": "*", "Resource": "*", {{denied}} }""";
        return Client.PutBucketPolicyAsync(
            _bucket, $$"""{"Statement": [{"Effect": "Allow", "Principal": "*", "Resource": "*", "Action": "{{action}}"}{{denial}}]}""");
    }

    /// <summary>Sends an anonymous request, and returns "OK" or the error code.</summary>
    /// <param name="path">Relative to the bucket, unless it starts with a slash.</param>
    private async Task<string> SendAsync(string method, string path, HttpContent? body, params string[] headers)
    {
        using HttpRequestMessage request =
            new(new(method), s3.Gateways[0].GetUrl(isHttps: false) + (path[0] == '/' ? path : $"/{_bucket}/{path}")) { Content = body };
        Array.ForEach(headers, header => request.Headers.TryAddWithoutValidation(header.Split(": ")[0], header.Split(": ")[1]));
        using HttpResponseMessage response = await _anonymous.SendAsync(request);
        return response.IsSuccessStatusCode ? "OK" : GetField(await response.Content.ReadAsStringAsync(), "Code");
    }

    /// <summary>Stops sending a body once its first piece has been stored, and ends it after some other work.</summary>
    private async Task<string> PutWithPauseAsync(CairnClient cluster, Func<Task> meanwhile, string path = "k")
    {
        Pipe body = new(new PipeOptions(pauseWriterThreshold: 0));
        await body.Writer.WriteAsync(new byte[3 << 19]);
        Task<string> put = SendAsync("PUT", path, new StreamContent(body.Reader.AsStream()));
        await Hang.UntilAsync(async () => await ListPiecesAsync(cluster) is not []);
        await meanwhile();
        await body.Writer.CompleteAsync();
        return await put;
    }
}

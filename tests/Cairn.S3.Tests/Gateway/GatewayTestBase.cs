using System.IO.Pipelines;
using System.Xml.Linq;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Client;

namespace Cairn.S3.Tests.Gateway;

/// <summary>
/// Gives each test a bucket. The tests run one at a time, because some fill the cluster or collect all garbage.
/// </summary>
[Collection(nameof(GatewayFixture))]
public abstract class GatewayTestBase(GatewayFixture s3) : IAsyncLifetime
{
    private protected GatewayFixture S3 => s3;

    private protected string Name { get; } = $"b-{Guid.NewGuid():N}";

    private protected AmazonS3Client[] Clients { get; } =
    [s3.Gateways[0].Connect(s3.User), s3.Gateways[1].Connect(s3.User, isHttps: true)];

    private protected HttpClient Anonymous { get; } =
        new(new SocketsHttpHandler { UseProxy = false }) { Timeout = Timeout.InfiniteTimeSpan };

    private protected AmazonS3Client Client => Clients[0];

    public async ValueTask InitializeAsync() => await Client.PutBucketAsync(Name);

    public ValueTask DisposeAsync()
    {
        Anonymous.Dispose();
        foreach (AmazonS3Client client in Clients)
        {
            client.Dispose();
        }

        GC.SuppressFinalize(this);
        return ValueTask.CompletedTask;
    }

    /// <summary>Returns the S3 error code with which a request fails, or null if it succeeds.</summary>
    private protected static async Task<string?> GetErrorAsync(Task request)
    {
        var error = (AmazonS3Exception?)await Record.ExceptionAsync(() => request);
        return error?.ErrorCode;
    }

    private protected Task<PutObjectResponse> PutAsync(string key, string body, int gateway = 0) =>
        Clients[gateway]
            .PutObjectAsync(
                new()
                {
                    BucketName = Name,
                    Key = key,
                    ContentBody = body,
                }
            );

    private protected async Task<int> ReadValueAsync(AmazonS3Client client, string key)
    {
        try
        {
            return int.Parse(await ReadAsync(client, new() { Key = key }), null);
        }
        catch (NoSuchKeyException)
        {
            return 0;
        }
    }

    private protected async Task<byte[]> ReadAsync(AmazonS3Client client, GetObjectRequest request)
    {
        request.BucketName = Name;
        using GetObjectResponse response = await client.GetObjectAsync(request);
        using MemoryStream data = new();
        await response.ResponseStream.CopyToAsync(data);
        return data.ToArray();
    }

    private protected static string GetField(string xml, string name) =>
        XElement.Parse(xml).Elements().Single(e => e.Name.LocalName == name).Value;

    /// <param name="denied">The members of a statement that denies something to everyone.</param>
    private protected Task<PutBucketPolicyResponse> AllowAnyoneAsync(string action = "s3:*", string? denied = null)
    {
        string denial = denied is null
            ? ""
            : $$""", {"Effect": "Deny", "Principal": "*", "Resource": "*", {{denied}} }""";
        return Client.PutBucketPolicyAsync(
            Name,
            $$"""{"Statement": [{"Effect": "Allow", "Principal": "*", "Resource": "*", "Action": "{{action}}"}{{denial}}]}"""
        );
    }

    /// <summary>Sends an anonymous request, and returns "OK" or the error code.</summary>
    /// <param name="path">Relative to the bucket, unless it starts with a slash.</param>
    private protected async Task<string> SendAsync(
        string method,
        string path,
        HttpContent? body,
        params string[] headers
    )
    {
        string absolutePath = path[0] == '/' ? path : $"/{Name}/{path}";
        string url = S3.Gateways[0].GetUrl(isHttps: false) + absolutePath;
        using HttpRequestMessage request = new(new HttpMethod(method), url) { Content = body };
        foreach (string header in headers)
        {
            string[] field = header.Split(": ");
            request.Headers.TryAddWithoutValidation(field[0], field[1]);
        }

        using HttpResponseMessage response = await Anonymous.SendAsync(request);
        return response.IsSuccessStatusCode ? "OK" : GetField(await response.Content.ReadAsStringAsync(), "Code");
    }

    /// <summary>Uploads the object "form" with a form that a client has signed, and returns "OK" or the error code.</summary>
    private protected async Task<string> PostSignedFormAsync(AmazonS3Client signer, int fileBytes = 100)
    {
        CreatePresignedPostResponse signed = await signer.CreatePresignedPostAsync(
            new()
            {
                BucketName = Name,
                Key = "form",
                Expires = TimeProvider.System.GetUtcNow().UtcDateTime.AddHours(1),
            }
        );
        using MultipartFormDataContent form = [];
        foreach ((string name, string value) in signed.Fields)
        {
            form.Add(new StringContent(value), name);
        }

        form.Add(new ByteArrayContent(new byte[fileBytes]), "file", "file");
        using HttpResponseMessage response = await Anonymous.PostAsync(
            $"{signer.Config.ServiceURL.TrimEnd('/')}/{Name}",
            form
        );
        return response.IsSuccessStatusCode ? "OK" : GetField(await response.Content.ReadAsStringAsync(), "Code");
    }

    /// <summary>Stops sending a body once its first piece has been stored, and ends it after some other work.</summary>
    private protected async Task<string> PutWithPauseAsync(CairnClient cluster, Func<Task> meanwhile, string path = "k")
    {
        Pipe body = new(new PipeOptions(pauseWriterThreshold: 0));
        await body.Writer.WriteAsync(new byte[3 << 19]);
        Task<string> put = SendAsync("PUT", path, new StreamContent(body.Reader.AsStream()));
        await Hang.UntilAsync(async () => await ListPiecesAsync(cluster) is not []);
        await meanwhile();
        await body.Writer.CompleteAsync();
        return await put;
    }

    private protected static async Task<PoolContext> OpenDataPoolAsync(CairnClient cluster) =>
        (await cluster.OpenPoolAsync("bulk")).WithNamespace("s3");

    private protected async Task<string> GetHealthAsync() =>
        (await S3.Cluster.TryCairnAsync("health", "detail")).Output;

    /// <summary>Runs a gateway whose days last a second. It would also collect any upload that takes longer.</summary>
    private protected async Task MaintainUntilAsync(Func<Task<bool>> isDone)
    {
        await using InProcessGateway gateway = new(S3.Cluster, 7500, "--gc-delay", "1s", "--test-day", "1s");
        await gateway.StartAsync();
        await Hang.UntilAsync(isDone);
    }

    /// <summary>Starts a gateway that reports its problems every second, where the others take 20 seconds.</summary>
    private protected async Task<InProcessGateway> StartReportingGatewayAsync()
    {
        InProcessGateway gateway = new(S3.Cluster, 7500, "--gc-delay", "4s");
        await gateway.StartAsync();
        return gateway;
    }

    /// <summary>
    /// Starts a gateway, and makes <see cref="Client"/> use it. A gateway that has been refused space collects garbage
    /// early for some minutes, which those of the fixture must not do during later tests.
    /// </summary>
    private protected async Task<InProcessGateway> SwitchToOwnGatewayAsync()
    {
        InProcessGateway gateway = new(S3.Cluster, 7590);
        await gateway.StartAsync();
        Clients[0].Dispose();
        Clients[0] = gateway.Connect(S3.User);
        return gateway;
    }

    private protected async Task<Bucket> OpenBucketAsync(CairnClient cluster, BucketOptions options)
    {
        BucketStore store = await BucketStore.OpenAsync(cluster, options, default);
        var catalog = await store.Catalog.GetViewAsync();
        var record = await catalog.FindBucketAsync(Name, default);
        return store.Open(record!);
    }

    private protected async Task<string[]> ListPiecesAsync(CairnClient cluster)
    {
        Bucket bucket = await OpenBucketAsync(cluster, new());
        string id = bucket.Record.Id;
        PoolContext pool = await OpenDataPoolAsync(cluster);
        return await pool.ListObjectsAsync()
            .Select(static piece => piece.Name)
            .Where(name => name.StartsWith(id, StringComparison.Ordinal))
            .ToArrayAsync();
    }

    private protected async Task<string[]> ListKeysAsync()
    {
        ListObjectsResponse listing = await Client.ListObjectsAsync(Name);
        List<S3Object> objects = listing.S3Objects ?? [];
        return [.. objects.Select(static o => o.Key)];
    }

    private protected async Task<CompleteMultipartUploadRequest> UploadPartAsync(string key)
    {
        string id = (await Client.InitiateMultipartUploadAsync(Name, key)).UploadId;
        UploadPartResponse part = await Client.UploadPartAsync(
            new()
            {
                BucketName = Name,
                Key = key,
                UploadId = id,
                PartNumber = 1,
                InputStream = new MemoryStream(new byte[12_345]),
            }
        );
        return new()
        {
            BucketName = Name,
            Key = key,
            UploadId = id,
            PartETags = [new(1, part.ETag)],
        };
    }
}

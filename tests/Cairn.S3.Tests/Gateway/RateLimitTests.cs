using System.Net;
using System.Net.Sockets;
using System.Text;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Amazon.SecurityToken;

namespace Cairn.S3.Tests.Gateway;

public sealed class RateLimitTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    [Fact]
    public async Task A_user_over_its_request_rate_gets_SlowDown_until_the_limit_is_removed()
    {
        AWSCredentials user = await InProcessGateway.CreateUserAsync(S3.Cluster, "hasty");
        using AmazonS3Client hasty = S3.Gateways[0].Connect(user);
        string shown = await S3.Cluster.CairnAsync("s3", "user", "set", "hasty", "--max-request-rate", "1");
        Assert.Contains("1 requests/s", shown, StringComparison.Ordinal);

        Task<string?>[] requests = [.. Enumerable.Range(0, 12).Select(_ => GetErrorAsync(hasty.ListBucketsAsync()))];
        await PutAsync("k", "another user at the same address is served");
        await WaitForSlowDownAsync(requests);

        await S3.Cluster.CairnAsync("s3", "user", "set", "hasty", "--max-request-rate", "0");
        await Task.WhenAll(Enumerable.Range(0, 12).Select(_ => hasty.ListBucketsAsync()));
        await Task.WhenAll(requests);
    }

    [Fact]
    public async Task Wrong_signatures_are_charged_to_their_address_and_not_to_the_user_whose_key_they_name()
    {
        string[] limits = ["--max-address-request-rate", "1", "--max-user-request-rate", "1"];
        await using InProcessGateway gateway = new(S3.Cluster, 7500, limits);
        await gateway.StartAsync();
        ImmutableCredentials key = await S3.User.GetCredentialsAsync();
        using AmazonS3Client forger = gateway.Connect(new BasicAWSCredentials(key.AccessKey, "not the secret"));
        using AmazonS3Client owner = gateway.Connect(S3.User);

        using CancellationTokenSource stop = new();
        Task<string?>[] forged =
        [
            .. Enumerable.Range(0, 12).Select(_ => GetErrorAsync(forger.ListBucketsAsync(stop.Token))),
        ];
        await WaitForSlowDownAsync(forged);

        await owner.ListBucketsAsync();
        await stop.CancelAsync();
        await Record.ExceptionAsync(() => Task.WhenAll(forged));
    }

    [Fact]
    public async Task A_transfer_waits_for_the_bandwidth_of_its_user_and_ends_when_its_client_disconnects()
    {
        await using InProcessGateway gateway = new(S3.Cluster, 7500, "--max-requests", "1");
        await gateway.StartAsync();
        AWSCredentials user = await InProcessGateway.CreateUserAsync(S3.Cluster, "narrow");
        using AmazonS3Client narrow = gateway.Connect(user);
        await narrow.PutBucketAsync("narrow");
        await narrow.PutObjectAsync(
            new()
            {
                BucketName = "narrow",
                Key = "k",
                InputStream = new MemoryStream(new byte[300_000]),
            }
        );
        await S3.Cluster.CairnAsync("s3", "user", "set", "narrow", "--max-bandwidth", "1");

        using (GetObjectResponse download = await narrow.GetObjectAsync("narrow", "k"))
        {
            await Hang.UntilAsync(GetHealthAsync, static health =>
                health.Contains("user narrow keeps exceeding the limit on bytes per second", StringComparison.Ordinal)
            );
        }

        // At one byte per second, the download would keep the gateway's only place for days.
        await Hang.UntilAsync(async () =>
        {
            using HttpResponseMessage response = await Anonymous.GetAsync(gateway.GetUrl(isHttps: false));
            return response.StatusCode == HttpStatusCode.Forbidden;
        });
    }

    [Fact]
    public async Task Unfinished_bodies_take_no_place_and_a_lack_of_anonymous_places_stops_neither_STS_nor_forms()
    {
        // Anonymous requests get one of the two places.
        await using InProcessGateway gateway = new(S3.Cluster, 7500, "--max-requests", "2");
        await gateway.StartAsync();
        await AllowAnyoneAsync("s3:PutObject");
        Uri url = new(gateway.GetUrl(isHttps: false));

        // The gateway asks for each body, and gets none.
        using Socket query = await StartRequestAsync(url, "POST /");
        using Socket form = await StartRequestAsync(url, $"POST /{Name}");
        using Socket upload = await StartRequestAsync(url, $"PUT /{Name}/k");

        AmazonSecurityTokenServiceConfig config = new() { ServiceURL = $"{url}", MaxErrorRetry = 0 };
        using AmazonSecurityTokenServiceClient sts = new(S3.User, config);
        await sts.GetSessionTokenAsync();

        using AmazonS3Client client = gateway.Connect(S3.User);
        Assert.Equal("OK", await PostSignedFormAsync(client, fileBytes: 200_000));
        Assert.Equal(200_000, (await ReadAsync(client, new() { Key = "form" })).Length);
    }

    /// <summary>Sends requests until one is refused, which needs a limit of one per second.</summary>
    internal static async Task ExceedRequestRateAsync(AmazonS3Client client)
    {
        using CancellationTokenSource stop = new();
        Task<string?>[] requests =
        [
            .. Enumerable.Range(0, 12).Select(_ => GetErrorAsync(client.ListBucketsAsync(stop.Token))),
        ];
        await WaitForSlowDownAsync(requests);
        await stop.CancelAsync();
        await Record.ExceptionAsync(() => Task.WhenAll(requests));
    }

    /// <summary>Sends the head of a request, and waits until the gateway asks for its body.</summary>
    private static async Task<Socket> StartRequestAsync(Uri gateway, string request)
    {
        Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(gateway.Host, gateway.Port);
        string head =
            $"{request} HTTP/1.1\r\nHost: {gateway.Authority}\r\nContent-Length: 1000\r\n"
            + "Content-Type: multipart/form-data; boundary=b\r\nExpect: 100-continue\r\n\r\n";
        await socket.SendAsync(Encoding.ASCII.GetBytes(head));

        byte[] reply = new byte[100];
        int length = await socket.ReceiveAsync(reply);
        Assert.StartsWith("HTTP/1.1 100", Encoding.ASCII.GetString(reply, 0, length), StringComparison.Ordinal);
        return socket;
    }

    private static async Task WaitForSlowDownAsync(Task<string?>[] requests)
    {
        await foreach (Task<string?> request in Task.WhenEach(requests))
        {
            if (await request == "SlowDown")
            {
                return;
            }
        }

        Assert.Fail("no request was refused");
    }
}

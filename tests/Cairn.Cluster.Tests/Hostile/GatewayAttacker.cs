using System.Net;
using System.Security.Cryptography;
using System.Text;
using Amazon.Runtime;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>
/// Attacks an S3 gateway from one address, as a hostile user or anonymously. Its target is the hostile user's bucket, which
/// anyone may use.
/// </summary>
/// <param name="user">Null for the anonymous attacker.</param>
internal sealed class GatewayAttacker(IPAddress source, IPEndPoint gateway, ImmutableCredentials? user)
{
    private const string Bucket = "/trap";
    private const int Connections = 200;
    private const int Keys = 1000;

    private static readonly byte[] Large = RandomNumberGenerator.GetBytes(16 << 20);
    private static readonly string LongName = new('k', 900);

    /// <summary>Creates the bucket, with a large object and a full page of long keys with inline data.</summary>
    public async Task PrepareAsync()
    {
        const string Open =
            """{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::trap", "arn:aws:s3:::trap/*"]}""";
        await RequireAsync(Request("PUT", Bucket));
        await RequireAsync(Request("DELETE", $"{Bucket}?publicAccessBlock"));
        await RequireAsync(Request("PUT", $"{Bucket}?policy", Encode($$"""{"Statement": [{{Open}}]}""")));
        await RequireAsync(Request("PUT", $"{Bucket}/large", Large));
        await RequireAsync(Request("PUT", $"{Bucket}/small", Large.AsMemory(0, 4096)));
        await Parallel.ForAsync(0, Keys, new ParallelOptions { MaxDegreeOfParallelism = 16 }, async (i, _) =>
            await RequireAsync(Request("PUT", $"{Bucket}/{i}{LongName}", Large.AsMemory(0, 4096)))
        );

        // The policy of this bucket has the most wildcards that the gateway accepts.
        await RequireAsync(Request("PUT", "/wild"));
        await RequireAsync(Request("DELETE", "/wild?publicAccessBlock"));
        for (int wildcards = 2000; wildcards > 0; wildcards /= 2)
        {
            int status = await SendAsync(Request("PUT", "/wild?policy", CreateWildcardPolicy(wildcards)));
            if (status == (int)HttpStatusCode.NoContent)
            {
                return;
            }
        }

        Assert.Fail("the gateway has accepted no policy with wildcards");
    }

    /// <summary>Opens silent connections, and others that stop in the middle of their headers.</summary>
    public Task HoldConnectionsAsync(CancellationToken stop)
    {
        byte[] partialHead = Encode($"GET / HTTP/1.1\r\nUser-Agent: {new string('a', 30_000)}");
        return Task.WhenAll(
            RunAsync(900, (connection, token) => connection.ReceiveAsync(new byte[1], token), stop),
            RunAsync(200, SendPartialHeadAsync, stop)
        );

        async Task SendPartialHeadAsync(RawHttpConnection connection, CancellationToken token)
        {
            await connection.SendAsync(partialHead, token);
            await connection.ReceiveAsync(new byte[1], token);
        }
    }

    /// <summary>Starts large uploads and downloads, and continues them just fast enough to avoid a timeout.</summary>
    public Task TransferSlowlyAsync(CancellationToken stop)
    {
        RawHttpRequest upload = Request("PUT", $"{Bucket}/slow", Large);
        RawHttpRequest download = Request("GET", $"{Bucket}/large");
        return Task.WhenAll(RunAsync(Connections, UploadAsync, stop), RunAsync(Connections, DownloadAsync, stop));

        async Task UploadAsync(RawHttpConnection connection, CancellationToken token)
        {
            await connection.SendAsync(upload.Head, token);
            await connection.SendAsync(Large.AsMemory(0, 200_000), token);
            while (true)
            {
                await connection.SendAsync(Large.AsMemory(0, 2048), token);
                await Task.Delay(TimeSpan.FromSeconds(1), token);
            }
        }

        async Task DownloadAsync(RawHttpConnection connection, CancellationToken token)
        {
            await connection.SendAsync(download.Head, token);
            byte[] buffer = new byte[2048];
            while (true)
            {
                await connection.ReceiveAsync(buffer, token);
                await Task.Delay(TimeSpan.FromSeconds(1), token);
            }
        }
    }

    /// <summary>Sends most of a request for IAM and of a form, whose credentials would be in the body, and stops.</summary>
    public Task WithholdCredentialsAsync(CancellationToken stop)
    {
        return Task.WhenAll(WithholdAsync("/"), WithholdAsync(Bucket));

        Task WithholdAsync(string target)
        {
            RawHttpRequest request = RawHttpRequest.Create(null, "POST", target, Large.AsMemory(0, 64_000));
            return RunAsync(Connections, SendMostAsync, stop);

            async Task SendMostAsync(RawHttpConnection connection, CancellationToken token)
            {
                await connection.SendAsync(request.Head, token);
                await connection.SendAsync(Large.AsMemory(0, 63_000), token);
                await connection.ReceiveAsync(new byte[1], token);
            }
        }
    }

    /// <summary>Runs the attacks that take the most memory together.</summary>
    public Task CombineAttacksAsync(CancellationToken stop) =>
        Task.WhenAll(ListAsync(stop), SendLargeDocumentsAsync(stop), TransferSlowlyAsync(stop));

    public Task FloodWithSmallRequestsAsync(CancellationToken stop) =>
        FloodAsync([Request("GET", $"{Bucket}/small"), Request("PUT", $"{Bucket}/put", Large.AsMemory(0, 4096))], stop);

    /// <summary>Sends requests with an unknown access key, and with the victim's key and a wrong signature.</summary>
    public Task ForgeSignaturesAsync(string victimKey, CancellationToken stop) =>
        FloodAsync(
            [
                RawHttpRequest.Create(new ImmutableCredentials("UNKNOWN", "secret", null), "GET", $"{Bucket}/small"),
                RawHttpRequest.Create(new ImmutableCredentials(victimKey, "wrong", null), "GET", $"{Bucket}/small"),
                RawHttpRequest.Create(
                    new ImmutableCredentials(victimKey, "wrong", null),
                    "PUT",
                    $"{Bucket}/put",
                    Large
                ),
            ],
            stop
        );

    public Task ListAsync(CancellationToken stop) =>
        FloodAsync([Request("GET", Bucket), Request("GET", $"{Bucket}?versions")], stop);

    public Task DeleteAsync(CancellationToken stop) =>
        FloodAsync([Request("POST", $"{Bucket}?delete", CreateDeletion(keySuffix: "missing"))], stop);

    /// <summary>Sends documents of nearly 4 MiB, whose keys are too long and are therefore repeated in the response.</summary>
    public Task SendLargeDocumentsAsync(CancellationToken stop) =>
        FloodAsync([Request("POST", $"{Bucket}?delete", CreateDeletion(keySuffix: new string('k', 4000)))], stop);

    public Task TransferAsync(CancellationToken stop) =>
        FloodAsync(
            [
                Request("PUT", $"{Bucket}/upload", Large),
                Request("GET", $"{Bucket}/large"),
                Request("PUT", $"{Bucket}/copy", header: $"x-amz-copy-source:{Bucket}/large"),
            ],
            stop
        );

    public Task MatchWildcardsAsync(CancellationToken stop)
    {
        // The gateway would deny a request with a longer header without matching it.
        string agent = $"User-Agent:{new string('a', 2000)}";
        return FloodAsync(
            [
                Request("DELETE", "/wild/k", header: agent),
                Request("POST", "/wild?delete", CreateDeletion(keySuffix: ""), agent),
            ],
            stop
        );
    }

    public Task ChangeConfigurationAsync(CancellationToken stop)
    {
        IEnumerable<RawHttpRequest> changes = Enumerable
            .Range(0, 16)
            .Select(i => Request("PUT", $"{Bucket}?tagging", CreateTags(i)));
        return FloodAsync([.. changes, Request("PUT", "/churn"), Request("DELETE", "/churn")], stop);
    }

    private static byte[] Encode(string text) => Encoding.ASCII.GetBytes(text);

    private static byte[] CreateTags(int value) =>
        Encode($"<Tagging><TagSet><Tag><Key>k</Key><Value>{value}</Value></Tag></TagSet></Tagging>");

    private static byte[] CreateDeletion(string keySuffix)
    {
        IEnumerable<string> objects = Enumerable
            .Range(0, Keys)
            .Select(i => $"<Object><Key>{i}{keySuffix}</Key></Object>");
        return Encode($"<Delete>{string.Concat(objects)}</Delete>");
    }

    private static byte[] CreateWildcardPolicy(int wildcards)
    {
        string pattern = string.Concat(Enumerable.Repeat("*a", wildcards)) + "b";
        return Encode(
            $$"""
            {"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::wild/*",
            "Condition": {"StringLike": {"aws:UserAgent": "{{pattern}}"} } }]}
            """
        );
    }

    private RawHttpRequest Request(
        string method,
        string target,
        ReadOnlyMemory<byte> body = default,
        string? header = null
    ) => RawHttpRequest.Create(user, method, target, body, header);

    private async Task RequireAsync(RawHttpRequest request)
    {
        int status = await SendAsync(request);
        Assert.True(status is >= 200 and < 300, $"status {status} for {Encoding.ASCII.GetString(request.Head)}");
    }

    private async Task<int> SendAsync(RawHttpRequest request)
    {
        using RawHttpConnection connection = new();
        await connection.ConnectAsync(source, gateway, CancellationToken.None);
        return await connection.ExchangeAsync(request, CancellationToken.None);
    }

    /// <summary>Divides the connections among the requests. Each repeats its request as soon as it is answered.</summary>
    private Task FloodAsync(RawHttpRequest[] requests, CancellationToken stop)
    {
        return Task.WhenAll(
            requests.Select(request =>
                RunAsync(
                    Connections / requests.Length,
                    (connection, token) => RepeatAsync(connection, request, token),
                    stop
                )
            )
        );

        static async Task RepeatAsync(RawHttpConnection connection, RawHttpRequest request, CancellationToken token)
        {
            while (true)
            {
                await connection.ExchangeAsync(request, token);
            }
        }
    }

    private Task RunAsync(
        int connections,
        Func<RawHttpConnection, CancellationToken, Task> attack,
        CancellationToken stop
    )
    {
        return AttackLoop.RunConcurrentlyAsync(connections, ConnectAndAttackAsync, stop);

        async Task ConnectAndAttackAsync(CancellationToken token)
        {
            using RawHttpConnection connection = new();
            await connection.ConnectAsync(source, gateway, token);
            await attack(connection, token);
        }
    }
}

using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Cluster.Tests.Harness;
using Cairn.Simulation.Buckets;

namespace Cairn.Cluster.Tests.S3;

/// <summary>
/// Tests what needs processes: another SDK, the log, signals and kills. The logic is tested in Cairn.S3.Tests.
/// </summary>
[Collection(nameof(GatewayFixture))]
public sealed class GatewayProcessTests(GatewayFixture s3) : IAsyncLifetime
{
    /// <summary>The logical clock that orders the starts and ends of requests.</summary>
    private long _ticks;

    private string Name { get; } = $"b-{Guid.NewGuid():N}";

    private AmazonS3Client[] Clients { get; } =
    [s3.Gateways[0].Connect(s3.User), s3.Gateways[1].Connect(s3.User, isHttps: true)];

    public async ValueTask InitializeAsync() => await Clients[0].PutBucketAsync(Name);

    public ValueTask DisposeAsync()
    {
        foreach (AmazonS3Client client in Clients)
        {
            client.Dispose();
        }

        return ValueTask.CompletedTask;
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_SDK_for_Node_completes_its_tour(bool isHttps)
    {
        ImmutableCredentials key = await s3.User.GetCredentialsAsync();
        const string Command =
            "cd \"$0\"; until [ -e Cluster.sln ]; do cd ..; done; NODE_PATH=artifacts/node/node_modules node docs/samples/s3.js $1";
        ProcessResult result = await CairnExecutable.RunAsync(
            "/bin/sh",
            ["-c", Command, AppContext.BaseDirectory, Name],
            new Dictionary<string, string>
            {
                ["AWS_ACCESS_KEY_ID"] = key.AccessKey,
                ["AWS_SECRET_ACCESS_KEY"] = key.SecretKey,
                ["AWS_REGION"] = "eu-west-1",
                ["AWS_ENDPOINT_URL"] = s3.Gateways[0].GetUrl(isHttps),
                ["NODE_TLS_REJECT_UNAUTHORIZED"] = "0",
            }
        );
        Assert.Equal(
            "second creation: PreconditionFailed\ndeleted: stream, two parts\n",
            result.EnsureSuccess().Output
        );
    }

    [Fact]
    public async Task A_host_name_selects_a_bucket_and_the_request_is_counted_and_logged()
    {
        await Clients[0]
            .PutBucketPolicyAsync(
                Name,
                """{"Statement": [{"Effect": "Allow", "Principal": "*", "Resource": "*", "Action": "s3:*"}]}"""
            );
        await PutAsync("a/b", "x", gateway: 0);
        using HttpClient anonymous = new(new SocketsHttpHandler { UseProxy = false }) { Timeout = Hang.Limit };
        using HttpRequestMessage request = new(HttpMethod.Get, $"{s3.Gateways[0].GetUrl(isHttps: false)}/a/b");
        request.Headers.Host = $"{Name}.s3.test";
        using HttpResponseMessage response = await anonymous.SendAsync(request);
        Assert.Equal(HttpStatusCode.OK, response.StatusCode);

        await ClusterWaits.WaitForLogAsync(
            Path.Combine(s3.Cluster.DataDirectory, "log", "s3-7480.log"),
            $"GetObject /{Name}/a/b 200"
        );
        Assert.Matches(
            @"ceph_rgw_op_get_obj_ops\S* [1-9]",
            await anonymous.GetStringAsync($"http://{s3.Cluster.Address}:7482/metrics")
        );
    }

    [Fact]
    public async Task A_gateway_exits_cleanly_when_it_is_terminated()
    {
        await using GatewayProcess gateway = new(s3.Cluster, 7500);
        await gateway.StartAsync();

        Assert.Equal(0, await gateway.StopAsync());
    }

    [Fact]
    [Soak]
    public async Task A_key_is_linearizable_while_gateways_and_OSDs_are_killed()
    {
        ConcurrentBag<(int Key, KeyRequest Request)> history = [];
        using CancellationTokenSource stop = new();
        Task[] workers = [.. Enumerable.Range(0, 4).Select(worker => Task.Run(() => WorkAsync(worker)))];
        foreach (int victim in (int[])[0, 1])
        {
            await MakeProgressAsync();
            await s3.Gateways[victim].DisposeAsync();
            await s3.Cluster.DevAsync("kill", $"osd.{victim}");
            await MakeProgressAsync();
            await s3.Cluster.DevAsync("start", $"osd.{victim}");
            await s3.Gateways[victim].StartAsync();
            await s3.Cluster.WaitForCleanAsync();
        }

        await stop.CancelAsync();
        await Task.WhenAll(workers);
        Assert.All(history.GroupBy(static e => e.Key, static e => e.Request), static key =>
            Assert.True(KeyHistory.IsLinearizable(key, false))
        );

        Task MakeProgressAsync()
        {
            int target = history.Count + 100;
            return Hang.UntilAsync(() =>
                Task.FromResult(history.Count >= target || workers.Any(static w => w.IsFaulted))
            );
        }

        async Task WorkAsync(int worker)
        {
            // Keys change over time, which keeps each history short enough to check.
            for (int step = 1; !stop.IsCancellationRequested; step++)
            {
                int key = history.Count / 100;
                KeyRequest? request = await SendRequestAsync(worker, step, key, stop.Token);
                if (request is not null)
                {
                    history.Add((key, request));
                }
            }
        }
    }

    /// <summary>Reads the key in every third step, and writes it in the others.</summary>
    /// <returns>The entry for the history, or null for a read that has failed.</returns>
    private async Task<KeyRequest?> SendRequestAsync(int worker, int step, int key, CancellationToken stop)
    {
        int gateway = worker % 2;
        int value = (step * 4) + worker;
        long started = Interlocked.Increment(ref _ticks);
        KeyRequest? request = null;
        try
        {
            if (step % 3 == 0)
            {
                int found = await ReadValueAsync(Clients[gateway], $"{key}");
                request = new(KeyAction.Read, found, started);
            }
            else
            {
                request = new(KeyAction.Write, value, started);
                await PutAsync($"{key}", $"{value}".PadRight(value % 8 * 1000), gateway);
            }

            request.Ended = Interlocked.Increment(ref _ticks);
        }
        catch (HttpRequestException e)
            when (e.HttpRequestError == HttpRequestError.ConnectionError && e.InnerException is SocketException)
        {
            await Hang.UntilAsync(async () => await IsServingAsync(gateway) || stop.IsCancellationRequested);
        }
        catch (Exception e)
            when (e
                    is HttpRequestException
                        or IOException
                        or AmazonS3Exception { StatusCode: HttpStatusCode.ServiceUnavailable }
            )
        {
            // The outcome is unknown.
        }

        return request;
    }

    private async Task<bool> IsServingAsync(int gateway) =>
        await Record.ExceptionAsync(() => Clients[gateway].ListBucketsAsync()) is null;

    private Task<PutObjectResponse> PutAsync(string key, string body, int gateway) =>
        Clients[gateway]
            .PutObjectAsync(
                new()
                {
                    BucketName = Name,
                    Key = key,
                    ContentBody = body,
                }
            );

    private async Task<int> ReadValueAsync(AmazonS3Client client, string key)
    {
        try
        {
            using GetObjectResponse response = await client.GetObjectAsync(Name, key);
            using StreamReader reader = new(response.ResponseStream);
            return int.Parse(await reader.ReadToEndAsync(), null);
        }
        catch (NoSuchKeyException)
        {
            return 0;
        }
    }
}

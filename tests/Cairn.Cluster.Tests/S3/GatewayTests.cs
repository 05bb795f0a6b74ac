using System.Collections.Concurrent;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Amazon.S3.Transfer;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Simulation.Buckets;

namespace Cairn.Cluster.Tests.S3;

/// <summary>Runs the AWS SDKs with their default settings against real gateways.</summary>
public sealed class GatewayTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    [Theory]
    [InlineData(0, 0)]
    [InlineData(0, 4096)]
    [InlineData(1, 4097)]
    [InlineData(0, 17 << 20)]
    [InlineData(1, (4 << 20) + 1)]
    public async Task What_one_gateway_stores_the_other_returns(int writer, int size)
    {
        const string Key = "a b/+ü%2F&=?😀";
        byte[] data = RandomNumberGenerator.GetBytes(size);
        using TransferUtility transfer = new(Clients[writer]);
        await transfer.UploadAsync(new MemoryStream(data), Name, Key);
        await Clients[writer].CopyObjectAsync(Name, Key, Name, "copy");

        Assert.Equal([Key, "copy"], (await Clients[1 - writer].ListObjectsAsync(Name)).S3Objects.Select(static o => o.Key));
        Assert.Equal(data, await ReadAsync(Clients[1 - writer], new() { Key = "copy", ChecksumMode = ChecksumMode.ENABLED }));
        Assert.Equal(data[(size / 3)..], await ReadAsync(Client, new() { Key = Key, ByteRange = size == 0 ? null : new(size / 3, size) }));
        DeleteObjectsResponse deleted =
            await Client.DeleteObjectsAsync(new() { BucketName = Name, Objects = [new() { Key = Key }, new() { Key = "copy" }] });
        Assert.Equal(2, deleted.DeletedObjects.Count);
        await Client.DeleteBucketAsync(Name);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_SDK_for_Node_completes_its_tour(bool isHttps)
    {
        ImmutableCredentials key = await S3.User.GetCredentialsAsync();
        const string Command =
            "cd \"$0\"; until [ -e Cluster.sln ]; do cd ..; done; NODE_PATH=artifacts/node/node_modules node docs/samples/s3.js $1";
        ProcessResult result = await CairnExecutable.RunAsync(
            "/bin/sh", ["-c", Command, AppContext.BaseDirectory, Name],
            new Dictionary<string, string>
            {
                ["AWS_ACCESS_KEY_ID"] = key.AccessKey, ["AWS_SECRET_ACCESS_KEY"] = key.SecretKey, ["AWS_REGION"] = "eu-west-1",
                ["AWS_ENDPOINT_URL"] = S3.Gateways[0].GetUrl(isHttps), ["NODE_TLS_REJECT_UNAUTHORIZED"] = "0",
            });
        Assert.Equal("second creation: PreconditionFailed\ndeleted: stream, two parts\n", result.EnsureSuccess().Output);
    }

    [Fact]
    public async Task A_host_name_selects_a_bucket_and_the_request_is_counted_and_logged()
    {
        await AllowAnyoneAsync();
        await PutAsync("a/b", "x");
        Assert.Equal("OK", await SendAsync("GET", "/a/b", null, $"host: {Name}.s3.test"));

        await ClusterWaits.WaitForLogAsync(Path.Combine(S3.Cluster.DataDirectory, "log", "s3-7480.log"), $"GetObject /{Name}/a/b 200");
        Assert.Matches(@"ceph_rgw_op_get_obj_ops\S* [1-9]", await Anonymous.GetStringAsync($"http://{S3.Cluster.Address}:7482/metrics"));
    }

    [Fact]
    public async Task Default_encryption_hides_the_data_from_the_OSDs_but_not_from_another_gateway()
    {
        await S3.Cluster.CairnAsync("encryption", "recovery-key", "create", Path.Combine(S3.Cluster.DataDirectory, "recovery.key"));
        ServerSideEncryptionRule rule =
            new() { ServerSideEncryptionByDefault = new() { ServerSideEncryptionAlgorithm = ServerSideEncryptionMethod.AES256 } };
        await Client.PutBucketEncryptionAsync(
            new() { BucketName = Name, ServerSideEncryptionConfiguration = new() { ServerSideEncryptionRules = [rule] } });
        await PutAsync("k", new string('x', 70_000));

        Assert.Equal(Enumerable.Repeat((byte)'x', 70_000), await ReadAsync(Clients[1], new() { Key = "k" }));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        byte[] stored = await (await OpenDataPoolAsync(cluster)).ReadAsync(Assert.Single(await ListPiecesAsync(cluster)));
        Assert.Equal(-1, stored.AsSpan().IndexOf("xxxxxxxx"u8));
    }

    [Fact]
    public async Task Exactly_one_of_100_clients_takes_a_lock_even_after_a_delete_marker()
    {
        await Client.PutBucketVersioningAsync(new() { BucketName = Name, VersioningConfig = new() { Status = VersionStatus.Enabled } });
        await Client.DeleteObjectAsync(Name, "lock");

        string?[] errors = await Task.WhenAll(Enumerable.Range(0, 100).Select(i => GetErrorAsync(
            Clients[i % 2].PutObjectAsync(new() { BucketName = Name, Key = "lock", ContentBody = $"{i}", IfNoneMatch = "*" }))));

        Assert.Equal([null, .. Enumerable.Repeat("PreconditionFailed", 99)], errors.Order());
    }

    [Fact]
    public async Task A_presigned_upload_cannot_be_turned_into_a_copy()
    {
        await PutAsync("secret", "x");
        DateTime expiry = DateTime.UtcNow.AddDays(1);
        string url = await Client.GetPreSignedURLAsync(
            new() { BucketName = Name, Key = "in", Verb = HttpVerb.PUT, Protocol = Protocol.HTTP, Expires = expiry });
        using HttpClient http = new(new SocketsHttpHandler { UseProxy = false });
        Assert.Equal(HttpStatusCode.OK, (await http.PutAsync(url, new ByteArrayContent([1]))).StatusCode);

        http.DefaultRequestHeaders.Add("x-amz-copy-source", $"{Name}/secret");

        Assert.Equal(HttpStatusCode.Forbidden, (await http.PutAsync(url, null)).StatusCode);
        Assert.Equal([1], await ReadAsync(Client, new() { Key = "in" }));
    }

    [Fact]
    public async Task A_customer_key_is_needed_for_any_range_of_its_object()
    {
        byte[] data = RandomNumberGenerator.GetBytes((4 << 20) + 77);
        string key = Convert.ToBase64String(RandomNumberGenerator.GetBytes(32));
        await Clients[1].PutObjectAsync(new()
        {
            BucketName = Name, Key = "k", InputStream = new MemoryStream(data), ServerSideEncryptionCustomerProvidedKey = key,
            ServerSideEncryptionCustomerMethod = ServerSideEncryptionCustomerMethod.AES256,
        });

        Assert.Equal("InvalidRequest", await GetErrorAsync(Clients[1].GetObjectAsync(Name, "k")));
        foreach ((int first, int last) in new[] { (0, 0), (65_519, 65_520), (65_520, 3 << 20), (4_193_279, data.Length - 1) })
        {
            Assert.Equal(data[first..(last + 1)], await ReadAsync(Clients[1], new()
            {
                Key = "k", ByteRange = new(first, last), ServerSideEncryptionCustomerProvidedKey = key,
                ServerSideEncryptionCustomerMethod = ServerSideEncryptionCustomerMethod.AES256,
            }));
        }
    }

    [Fact]
    public async Task A_quota_and_a_suspension_apply_to_the_next_request()
    {
        await PutAsync("old", "123456");
        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Name, "--max-size", "10");
        Assert.Equal("QuotaExceeded", await GetErrorAsync(PutAsync("new", "12345", 1)));
        await PutAsync("old", "1234567890");

        using AmazonS3Client bob = S3.Gateways[0].Connect(await GatewayProcess.CreateUserAsync(S3.Cluster, "bob"));
        await bob.ListBucketsAsync();
        await S3.Cluster.CairnAsync("s3", "user", "suspend", "bob");
        Assert.Equal("UserSuspended", await GetErrorAsync(bob.ListBucketsAsync()));
    }

    [Fact]
    public async Task No_key_is_hidden_while_the_index_splits()
    {
        // The longest keys and the largest inline data make each entry weigh more than 5 KiB.
        ConcurrentBag<string> written = [];
        Task writers = Parallel.ForAsync(0, 1_800, new ParallelOptions { MaxDegreeOfParallelism = 8 }, async (i, _) =>
        {
            string key = $"{i * 7 % 1_800:d4}".PadRight(1024, 'k');
            await PutAsync(key, new string('x', 4096), i % 2);
            written.Add(key);
        });
        for (bool isLast = false; !isLast;)
        {
            isLast = writers.IsCompleted;
            string[] before = [.. written];
            string[] listed =
                await Client.Paginators.ListObjectsV2(new() { BucketName = Name }).S3Objects.Select(static o => o.Key).ToArrayAsync();
            Assert.Empty(before.Except(listed));
            Assert.Equal(listed.Distinct().Order(StringComparer.Ordinal), listed);
        }

        await writers;
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        PoolContext index = await cluster.OpenPoolAsync("s3");
        string prefix = $"index.{(await OpenBucketAsync(cluster, new())).Record.Id}.";
        await Hang.UntilAsync(
            async () => await index.ListObjectsAsync().AnyAsync(o => o.Name.StartsWith(prefix, StringComparison.Ordinal)));
    }

    [Fact]
    public async Task A_new_certificate_is_used_without_a_restart_and_a_broken_one_is_not()
    {
        S3.Gateways[0].WriteCertificate("second");
        Assert.Equal("CN=second", await GetSubjectAsync());
        await File.WriteAllTextAsync(S3.Gateways[0].CertificatePath, "half a file");
        Assert.Equal("CN=second", await GetSubjectAsync());
        await Hang.UntilAsync(() => GetHealthAsync(), health => health.Contains(S3.Gateways[0].CertificatePath, StringComparison.Ordinal));
        S3.Gateways[0].WriteCertificate("weak", rsaBits: 1024);
        Assert.Equal("CN=second", await GetSubjectAsync());
        S3.Gateways[0].WriteCertificate("third", rsaBits: 2048);
        Assert.Equal("CN=third", await GetSubjectAsync());

        async Task<string> GetSubjectAsync()
        {
            using TcpClient tcp = new(S3.Cluster.Address, new Uri(S3.Gateways[0].GetUrl(isHttps: true)).Port);
            await using SslStream tls = new(tcp.GetStream(), false, (_, _, _, _) => true);
            await tls.AuthenticateAsClientAsync("s3");
            return tls.RemoteCertificate!.Subject;
        }
    }

    [Fact]
    public async Task A_key_is_linearizable_while_gateways_and_OSDs_are_killed()
    {
        ConcurrentBag<(int Key, KeyRequest Request)> history = [];
        long ticks = 0;
        using CancellationTokenSource stop = new();
        Task[] workers = [.. Enumerable.Range(0, 4).Select(worker => Task.Run(() => WorkAsync(worker)))];
        foreach (int victim in (int[])[0, 1])
        {
            await MakeProgressAsync();
            await S3.Gateways[victim].DisposeAsync();
            await S3.Cluster.DevAsync("kill", $"osd.{victim}");
            await MakeProgressAsync();
            await S3.Cluster.DevAsync("start", $"osd.{victim}");
            await S3.Gateways[victim].StartAsync();
            await S3.Cluster.WaitForCleanAsync();
        }

        await stop.CancelAsync();
        await Task.WhenAll(workers);
        Assert.All(
            history.GroupBy(static e => e.Key, static e => e.Request), static key => Assert.True(KeyHistory.IsLinearizable(key, false)));

        Task MakeProgressAsync()
        {
            int target = history.Count + 100;
            return Hang.UntilAsync(() => Task.FromResult(history.Count >= target || workers.Any(static w => w.IsFaulted)));
        }

        async Task WorkAsync(int worker)
        {
            // Keys change over time, which keeps each history short enough to check.
            for (int step = 1; !stop.IsCancellationRequested; step++)
            {
                (int key, int value, long started) = (history.Count / 100, (step * 4) + worker, Interlocked.Increment(ref ticks));
                KeyRequest? request = step % 3 == 0 ? null : new(KeyAction.Write, value, started);
                try
                {
                    await (request is null ? Task.CompletedTask : PutAsync($"{key}", $"{value}".PadRight(value % 8 * 1000), worker % 2));
                    request ??= new(KeyAction.Read, await ReadValueAsync(Clients[worker % 2], $"{key}"), started);
                    request.Ended = Interlocked.Increment(ref ticks);
                }
                catch (HttpRequestException e) when (e.HttpRequestError == HttpRequestError.ConnectionError
                    && e.InnerException is SocketException)
                {
                    await Hang.UntilAsync(async () => await IsServingAsync(worker % 2) || stop.IsCancellationRequested);
                }
                catch (Exception e) when (e is HttpRequestException or IOException
                    or AmazonS3Exception { StatusCode: HttpStatusCode.ServiceUnavailable })
                {
                    // The outcome is unknown.
                }

                if (request is not null)
                {
                    history.Add((key, request));
                }
            }
        }
    }
}

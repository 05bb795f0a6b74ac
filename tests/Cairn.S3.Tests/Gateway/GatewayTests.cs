using System.Collections.Concurrent;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using Amazon.S3;
using Amazon.S3.Model;
using Amazon.S3.Transfer;
using Cairn.Client;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Runs the AWS SDK with its default settings against two gateways.</summary>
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

        Assert.Equal(
            [Key, "copy"],
            (await Clients[1 - writer].ListObjectsAsync(Name)).S3Objects.Select(static o => o.Key)
        );
        Assert.Equal(
            data,
            await ReadAsync(Clients[1 - writer], new() { Key = "copy", ChecksumMode = ChecksumMode.ENABLED })
        );
        Assert.Equal(
            data[(size / 3)..],
            await ReadAsync(Client, new() { Key = Key, ByteRange = size == 0 ? null : new(size / 3, size) })
        );
        DeleteObjectsResponse deleted = await Client.DeleteObjectsAsync(
            new() { BucketName = Name, Objects = [new() { Key = Key }, new() { Key = "copy" }] }
        );
        Assert.Equal(2, deleted.DeletedObjects.Count);
        await Client.DeleteBucketAsync(Name);
    }

    [Fact]
    public async Task Default_encryption_hides_the_data_from_the_OSDs_but_not_from_another_gateway()
    {
        await TestRecoveryKey.InstallAsync(S3.Cluster);
        ServerSideEncryptionRule rule = new()
        {
            ServerSideEncryptionByDefault = new() { ServerSideEncryptionAlgorithm = ServerSideEncryptionMethod.AES256 },
        };
        await Client.PutBucketEncryptionAsync(
            new()
            {
                BucketName = Name,
                ServerSideEncryptionConfiguration = new() { ServerSideEncryptionRules = [rule] },
            }
        );
        await PutAsync("k", new string('x', 70_000));

        Assert.Equal(Enumerable.Repeat((byte)'x', 70_000), await ReadAsync(Clients[1], new() { Key = "k" }));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        byte[] stored = await (await OpenDataPoolAsync(cluster)).ReadAsync(
            Assert.Single(await ListPiecesAsync(cluster))
        );
        Assert.Equal(-1, stored.AsSpan().IndexOf("xxxxxxxx"u8));
    }

    [Fact]
    public async Task Exactly_one_of_100_clients_takes_a_lock_even_after_a_delete_marker()
    {
        await Client.PutBucketVersioningAsync(
            new()
            {
                BucketName = Name,
                VersioningConfig = new() { Status = VersionStatus.Enabled },
            }
        );
        await Client.DeleteObjectAsync(Name, "lock");

        string?[] errors = await Task.WhenAll(
            Enumerable
                .Range(0, 100)
                .Select(i =>
                    GetErrorAsync(
                        Clients[i % 2]
                            .PutObjectAsync(
                                new()
                                {
                                    BucketName = Name,
                                    Key = "lock",
                                    ContentBody = $"{i}",
                                    IfNoneMatch = "*",
                                }
                            )
                    )
                )
        );

        Assert.Equal([null, .. Enumerable.Repeat("PreconditionFailed", 99)], errors.Order());
    }

    [Fact]
    public async Task A_presigned_upload_cannot_be_turned_into_a_copy()
    {
        await PutAsync("secret", "x");
        DateTime expiry = DateTime.UtcNow.AddDays(1);
        string url = await Client.GetPreSignedURLAsync(
            new()
            {
                BucketName = Name,
                Key = "in",
                Verb = HttpVerb.PUT,
                Protocol = Amazon.S3.Protocol.HTTP,
                Expires = expiry,
            }
        );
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
        await Clients[1]
            .PutObjectAsync(
                new()
                {
                    BucketName = Name,
                    Key = "k",
                    InputStream = new MemoryStream(data),
                    ServerSideEncryptionCustomerProvidedKey = key,
                    ServerSideEncryptionCustomerMethod = ServerSideEncryptionCustomerMethod.AES256,
                }
            );

        Assert.Equal("InvalidRequest", await GetErrorAsync(Clients[1].GetObjectAsync(Name, "k")));
        foreach (
            (int first, int last) in new[] { (0, 0), (65_519, 65_520), (65_520, 3 << 20), (4_193_279, data.Length - 1) }
        )
        {
            Assert.Equal(
                data[first..(last + 1)],
                await ReadAsync(
                    Clients[1],
                    new()
                    {
                        Key = "k",
                        ByteRange = new(first, last),
                        ServerSideEncryptionCustomerProvidedKey = key,
                        ServerSideEncryptionCustomerMethod = ServerSideEncryptionCustomerMethod.AES256,
                    }
                )
            );
        }
    }

    [Fact]
    public async Task A_quota_and_a_suspension_apply_to_the_next_request()
    {
        await PutAsync("old", "123456");
        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Name, "--max-size", "10");
        Assert.Equal("QuotaExceeded", await GetErrorAsync(PutAsync("new", "12345", 1)));
        await PutAsync("old", "1234567890");

        using AmazonS3Client bob = S3.Gateways[0].Connect(await InProcessGateway.CreateUserAsync(S3.Cluster, "bob"));
        await bob.ListBucketsAsync();
        await S3.Cluster.CairnAsync("s3", "user", "suspend", "bob");
        Assert.Equal("UserSuspended", await GetErrorAsync(bob.ListBucketsAsync()));
    }

    [Fact]
    public async Task No_key_is_hidden_while_the_index_splits()
    {
        // Every third key is written as by a gateway that splits a shard after a few entries.
        const int Keys = 150;
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket splitting = await OpenBucketAsync(cluster, new() { ShardWeight = 4000 });
        ConcurrentBag<string> written = [];
        Task writers = Parallel.ForAsync(
            0,
            Keys,
            new ParallelOptions { MaxDegreeOfParallelism = 8 },
            async (i, token) =>
            {
                string key = $"{i * 7 % Keys:d4}".PadRight(1024, 'k');
                if (i % 3 == 0)
                {
                    await splitting.PutAsync(
                        key,
                        new(new MemoryStream([1]), 1),
                        static () => new() { Owner = "alice" },
                        null,
                        token
                    );
                }
                else
                {
                    await PutAsync(key, "x", i % 2);
                }

                written.Add(key);
            }
        );
        for (bool isLast = false; !isLast; )
        {
            isLast = writers.IsCompleted;
            string[] before = [.. written];
            ListObjectsV2Request request = new() { BucketName = Name, MaxKeys = Keys / 2 };
            string[] listed = await Client
                .Paginators.ListObjectsV2(request)
                .S3Objects.Select(static o => o.Key)
                .ToArrayAsync();
            Assert.Empty(before.Except(listed));
            Assert.Equal(listed.Distinct().Order(StringComparer.Ordinal), listed);
        }

        await writers;
        PoolContext index = await cluster.OpenPoolAsync("s3");
        string prefix = $"index.{splitting.Record.Id}.";
        await Hang.UntilAsync(async () =>
            await index.ListObjectsAsync().AnyAsync(o => o.Name.StartsWith(prefix, StringComparison.Ordinal))
        );
    }

    [Fact]
    public async Task A_new_certificate_is_used_without_a_restart_and_a_broken_one_is_not()
    {
        await using InProcessGateway gateway = await StartReportingGatewayAsync();
        gateway.WriteCertificate("second");
        await Hang.UntilAsync(GetSubjectAsync, static subject => subject == "CN=second");
        await File.WriteAllTextAsync(gateway.CertificatePath, "half a file");
        await Hang.UntilAsync(
            () => GetHealthAsync(),
            health => health.Contains(gateway.CertificatePath, StringComparison.Ordinal)
        );
        Assert.Equal("CN=second", await GetSubjectAsync());

        gateway.WriteCertificate("weak", rsaBits: 1024);
        await Hang.UntilAsync(GetHealthAsync, static health => health.Contains("1024 bits", StringComparison.Ordinal));
        Assert.Equal("CN=second", await GetSubjectAsync());
        gateway.WriteCertificate("third", rsaBits: 2048);
        await Hang.UntilAsync(GetSubjectAsync, static subject => subject == "CN=third");

        async Task<string> GetSubjectAsync()
        {
            using TcpClient tcp = new(S3.Cluster.Address, new Uri(gateway.GetUrl(isHttps: true)).Port);
            await using SslStream tls = new(tcp.GetStream(), false, (_, _, _, _) => true);
            await tls.AuthenticateAsClientAsync("s3");
            return tls.RemoteCertificate!.Subject;
        }
    }
}

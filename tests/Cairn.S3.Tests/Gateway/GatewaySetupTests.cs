using Amazon.S3;
using Amazon.S3.Model;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Removes what the gateways depend on, and follows the advice of the errors.</summary>
public sealed class GatewaySetupTests
{
    [Fact]
    public async Task S3_recovers_from_the_loss_of_its_client_and_of_a_data_pool()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync();
        await cluster.CreatePoolAsync("s3", pgs: 1);
        await cluster.CreatePoolAsync("first", pgs: 1);
        string[] keys = [Path.Combine(cluster.DataDirectory, "keys0"), Path.Combine(cluster.DataDirectory, "keys1")];
        await cluster.CairnAsync("s3", "setup", "--data-pool", "first", "--output-dir", keys[0]);
        await TestRecoveryKey.InstallAsync(cluster);
        await using InProcessGateway gateway = new(cluster, 7480, "--tls-dir", keys[0]);
        await gateway.StartAsync();
        Amazon.Runtime.AWSCredentials user = await InProcessGateway.CreateUserAsync(cluster, "alice");
        using AmazonS3Client client = gateway.Connect(user);
        Task<PutObjectResponse> PutAsync(string key) =>
            client.PutObjectAsync(
                new()
                {
                    BucketName = "bucket",
                    Key = key,
                    ContentBody = new('x', 5000),
                    ServerSideEncryptionMethod = ServerSideEncryptionMethod.AES256,
                }
            );
        await client.PutBucketAsync("bucket");
        await PutAsync("old");

        await cluster.CairnAsync("auth", "rm", "client.s3", "--yes-i-really-mean-it");

        // The gateways can write the catalog, so the pool that it names is granted only if the command names it too.
        CliResult refused = await cluster.TryCairnAsync("s3", "setup", "--output-dir", keys[0]);
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, refused.Error, "--data-pool");
        await cluster.CairnAsync("s3", "setup", "--data-pool", "first", "--output-dir", keys[0]);
        await Hang.UntilAsync(async () => await Record.ExceptionAsync(() => PutAsync("new")) is null);
        string token = await cluster.CairnAsync("auth", "token", "client.s3", "--keep-old");
        await cluster.CairnAsync("auth", "join", token.Trim(), "--output-dir", keys[1]);
        await using InProcessGateway second = new(cluster, 7490, "--tls-dir", keys[1]);
        await second.StartAsync();
        using AmazonS3Client reader = second.Connect(user);
        (await reader.GetObjectAsync("bucket", "new")).Dispose();

        await cluster.CairnAsync("pool", "rename", "s3", "other", "--yes-i-really-mean-it");
        Assert.Contains(
            "cairn pool rename",
            (await cluster.TryCairnAsync("s3", "setup")).Error,
            StringComparison.Ordinal
        );
        await cluster.CairnAsync("pool", "rename", "other", "s3");
        await cluster.CairnAsync("pool", "rename", "first", "second", "--yes-i-really-mean-it");
        await cluster.CairnAsync("s3", "setup", "--data-pool", "second", "--output-dir", keys[0]);
        await Hang.UntilAsync(async () => await Record.ExceptionAsync(() => PutAsync("new")) is null);
        await cluster.CairnAsync("pool", "rm", "second", "second", "--yes-i-really-mean-it");
        Assert.Contains("--data-pool", (await cluster.TryCairnAsync("s3", "setup")).Error, StringComparison.Ordinal);
        Assert.Contains("bucket", await cluster.CairnAsync("s3", "buckets"), StringComparison.Ordinal);
        await Task.WhenAll(client.DeleteObjectAsync("bucket", "old"), client.DeleteObjectAsync("bucket", "new"));
        await client.DeleteBucketAsync("bucket");
    }
}

using Amazon.S3;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.S3;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Web;

/// <summary>
/// A cluster with a console, in which every list has something, and every name that can be hostile is.
/// </summary>
public sealed class ConsoleFixture : IAsyncLifetime
{
    public const string Hostile = "<img src=x onerror=alert(1)>\"'&amp;</td><script>alert(2)</script>";

    public TestCluster Cluster { get; private set; } = null!;

    internal ConsoleProcess Console { get; private set; } = null!;

    internal string Backup { get; private set; } = "";

    public async ValueTask InitializeAsync()
    {
        Cluster = await TestCluster.StartAsync(mons: 1, osds: 5);
        string target = Directory
            .CreateDirectory(Path.Combine(Cluster.DataDirectory, Hostile.Replace('/', '|')))
            .FullName;
        foreach (string pool in new[] { "vms", "s3", "s3-data", "cairn-backup" })
        {
            await Cluster.CairnAsync("pool", "create", pool, "--pg-num", "8");
        }

        string[][] commands =
        [
            ["s3", "setup"],
            ["volume", "create", "vms/db", "8MiB"],
            ["volume", "set", "vms/db", "label", $"owner={Hostile}"],
            ["volume", "snapshot", "create", "vms/db@first"],
            ["backup", "target", "add", "nas", target],
            ["auth", "add", "client.web-viewer", "mon", "profile viewer"],
            ["auth", "add", "client.web-operator", "mon", "profile operator"],
        ];
        foreach (string[] command in commands)
        {
            await Cluster.CairnAsync(command);
        }

        await using (CairnClient client = await Cluster.ConnectAsync())
        await using (Volume volume = await (await VolumePool.OpenAsync(client, "vms")).OpenAsync("db"))
        {
            await volume.WriteAsync(
                0,
                new byte[1 << 20]
                    .Select(static _ => (byte)7)
                    .ToArray()
            );
        }

        Backup = (await Cluster.CairnAsync("backup", "create", "nas", "vms/db")).Split("backup ")[1].Split(':')[0];
        await using (GatewayProcess gateway = new(Cluster, 7480))
        {
            Amazon.Runtime.AWSCredentials key = await GatewayProcess.CreateUserAsync(Cluster, "alice");
            await Cluster.CairnAsync("s3", "user", "set", "alice", "--display-name", Hostile);
            await gateway.StartAsync();
            using AmazonS3Client s3 = gateway.Connect(key);
            await s3.PutBucketAsync("photos");
            await s3.PutObjectAsync(
                new()
                {
                    BucketName = "photos",
                    Key = $"{Hostile}?#%/javascript:alert(3)",
                    ContentBody = "x",
                }
            );
        }

        Console = await new ConsoleProcess(Cluster).StartAsync();
        await Cluster.WaitForCleanAsync();
    }

    public async ValueTask DisposeAsync()
    {
        await (Console?.DisposeAsync() ?? ValueTask.CompletedTask);
        await Cluster.DisposeAsync();
    }
}

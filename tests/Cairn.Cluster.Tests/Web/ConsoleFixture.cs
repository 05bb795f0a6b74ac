using Amazon.S3;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.S3;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Web;

/// <summary>
/// A cluster with a console. Every list has an entry, and every name that allows it contains hostile markup.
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

        await WriteToVolumeAsync();
        string created = await Cluster.CairnAsync("backup", "create", "nas", "vms/db");
        Backup = created.Split("backup ")[1].Split(':')[0];
        await CreateBucketAsync();
        Console = await new ConsoleProcess(Cluster).StartAsync();
        await Cluster.WaitForCleanAsync();
    }

    public async ValueTask DisposeAsync()
    {
        if (Console is not null)
        {
            await Console.DisposeAsync();
        }

        await Cluster.DisposeAsync();
    }

    private async Task WriteToVolumeAsync()
    {
        await using CairnClient client = await Cluster.ConnectAsync();
        VolumePool pool = await VolumePool.OpenAsync(client, "vms");
        await using Volume volume = await pool.OpenAsync("db");
        byte[] data = new byte[1 << 20];
        Array.Fill(data, (byte)7);
        await volume.WriteAsync(0, data);
    }

    private async Task CreateBucketAsync()
    {
        await using GatewayProcess gateway = new(Cluster, 7480);
        Amazon.Runtime.AWSCredentials key = await GatewayProcess.CreateUserAsync(Cluster, "alice");
        await Cluster.CairnAsync("s3", "user", "set", "alice", "--display-name", Hostile);
        await gateway.StartAsync();
        using AmazonS3Client s3 = gateway.Connect(key);
        await s3.PutBucketAsync("scratch");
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
}

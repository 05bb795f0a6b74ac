using System.Diagnostics;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Amazon.Runtime;
using Amazon.S3;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.S3;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Backups;

/// <summary>
/// Tests what depends on the executable and its environment variables. The logic is tested in Cairn.Backups.Tests.
/// </summary>
[Collection(nameof(GatewayFixture))]
public sealed class BackupProcessTests(GatewayFixture s3) : IAsyncLifetime
{
    private readonly byte[] _image =
    [
        .. RandomNumberGenerator.GetBytes(5 << 20),
        .. new byte[3 << 20],
        1,
        .. new byte[(1 << 20) - 1],
    ];
    private readonly string _name = $"n{Guid.NewGuid():N}"[..12];

    private TestCluster Cluster => s3.Cluster;

    private string Volume => $"{_name}/disk";

    private string Work => Path.Combine(Cluster.DataDirectory, _name);

    public async ValueTask InitializeAsync()
    {
        Directory.CreateDirectory($"{Work}/target");
        await Cluster.CreatePoolAsync(_name, pgs: 1);
        await using CairnClient client = await Cluster.ConnectAsync();
        VolumePool pool = await VolumePool.OpenAsync(client, _name);
        await pool.Transfer.ImportAsync("disk", new MemoryStream(_image), new() { SkipFormatCheck = true });
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    [Fact]
    public async Task An_encrypted_backup_over_https_is_restored_without_the_cluster_and_only_with_its_key_and_CA()
    {
        GatewayProcess gateway = s3.Gateways[1];
        using AmazonS3Client client = gateway.Connect(s3.User);
        await client.PutBucketAsync(_name);
        await File.WriteAllTextAsync($"{Work}/key", RandomNumberGenerator.GetHexString(64) + "\n");
        string url = $"{gateway.GetUrl(isHttps: true)}/{_name}/a b";
        string[] key = ["--key-file", $"{Work}/key"];
        ImmutableCredentials user = await s3.User.GetCredentialsAsync();
        Dictionary<string, string> variables = new()
        {
            ["AWS_ACCESS_KEY_ID"] = user.AccessKey,
            ["AWS_SECRET_ACCESS_KEY"] = user.SecretKey,
            ["AWS_CA_BUNDLE"] = gateway.CertificatePath,
            ["CAIRN_CONF"] = "/nonexistent",
            ["no_proxy"] = Cluster.Address,
        };
        Task<ProcessResult> RunAsync(params string[] arguments) =>
            CairnExecutable.RunAsync("cairn", ["backup", .. arguments], variables);

        (await RunAsync(["target", "add", _name, url, .. key, "--conf", Cluster.ConfPath])).EnsureSuccess();
        string created = await Cluster.CairnAsync("backup", "create", _name, Volume, "--format", "json");
        string id = (string)JsonNode.Parse(created)![0]!["backup"]!["id"]!;
        (await RunAsync(["restore", url, id, "--file", $"{Work}/image", .. key])).EnsureSuccess();

        Assert.Equal(_image, await File.ReadAllBytesAsync($"{Work}/image"));
        ErrorAssert.Printed(ErrorCode.WrongKey, (await RunAsync("ls", url)).Error);
        ErrorAssert.Printed(
            ErrorCode.WrongKey,
            (await Cluster.TryCairnAsync("backup", "target", "add", _name, $"{Work}/target", "--replace")).Error
        );
        variables["AWS_CA_BUNDLE"] = "";
        ErrorAssert.Printed(ErrorCode.IoError, (await RunAsync(["ls", url, .. key])).Error, "certificate");
    }

    [Fact]
    public async Task The_service_carries_out_a_policy()
    {
        await Cluster.CairnAsync("backup", "target", "add", _name, $"{Work}/target");
        await Cluster.CairnAsync("backup", "policy", "add", _name, _name, "daily=1", "--from", Volume);
        await Cluster.CairnAsync("backup", "setup");
        using Process service = Process.Start(
            "/bin/sh",
            [
                "-c",
                "exec \"$@\" 2>\"$0\"",
                $"{Work}/log",
                CairnExecutable.GetPath("cairn-backup"),
                "--conf",
                Cluster.ConfPath,
            ]
        );
        try
        {
            await Hang.UntilAsync(
                () => Cluster.TryCairnAsync("backup", "verify", _name),
                static verified => verified.Output.Contains("1 of 1 backup", StringComparison.Ordinal)
            );
        }
        finally
        {
            service.Kill();
            await service.WaitForExitAsync();
        }
    }
}

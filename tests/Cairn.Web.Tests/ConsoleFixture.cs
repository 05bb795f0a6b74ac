using System.Text.Json.Nodes;
using Cairn.Buckets;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Web.Tests;

/// <summary>The test classes that share one <see cref="ConsoleFixture"/>.</summary>
[CollectionDefinition(nameof(ConsoleCollection))]
public sealed class ConsoleCollection : ICollectionFixture<ConsoleFixture>;

/// <summary>A cluster with a console, and with something for each action to apply to.</summary>
public sealed class ConsoleFixture : IAsyncLifetime
{
    /// <summary>An S3 policy without spaces, which is one word of a command line.</summary>
    public const string Policy = """{"Statement":{"Effect":"Deny","Action":"s3:PutObject","Resource":"*"}}""";

    internal InProcessCluster Cluster { get; private set; } = null!;

    internal InProcessConsole Console { get; private set; } = null!;

    internal string AccessKey { get; private set; } = "";

    internal string Backup { get; private set; } = "";

    public async ValueTask InitializeAsync()
    {
        Cluster = await InProcessCluster.StartAsync(osds: 4);
        await Cluster.CreatePoolAsync("vms", pgs: 4);

        // This leaves osd.0 without its share of the pool, so that balancing is a change.
        await Cluster.CairnAsync("osd", "crush", "weight-set", "create", "vms", "flat");
        await Cluster.CairnAsync("osd", "crush", "weight-set", "reweight", "vms", "osd.0", "0");

        await Cluster.CairnAsync("volume", "create", "vms/db", "8MiB");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/db@first");
        await Cluster.CairnAsync("auth", "add", "client.web-viewer", "mon", "profile viewer");
        await Cluster.CairnAsync("auth", "add", "client.web-operator", "mon", "profile operator");
        await CreateBackupAsync();
        await CreateBucketAsync();
        Console = await InProcessConsole.StartAsync(Cluster, 7443);
        await Cluster.WaitForCleanAsync();
    }

    public async ValueTask DisposeAsync()
    {
        if (Console is not null)
        {
            await Console.DisposeAsync();
        }

        if (Cluster is not null)
        {
            await Cluster.DisposeAsync();
        }
    }

    /// <summary>Records a failed S3 maintenance pass. No gateway is running that could continue it.</summary>
    internal async Task<ulong> CreateFailedOperationAsync()
    {
        await using CairnClient client = await Cluster.ConnectAsync();
        OperationRequest request = new()
        {
            Kind = OperationKind.S3Maintenance,
            Successor = OperationSuccessor.Service,
            Expendable = true,
        };
        OperationRun run = await MonitorOperationChannel.For(client).StartAsync(request, default);
        await Assert.ThrowsAsync<IOException>(() => run.RunAsync(static _ => throw new IOException("broken"), default));
        return run.Id;
    }

    private async Task CreateBackupAsync()
    {
        DirectoryInfo target = Directory.CreateDirectory(Path.Combine(Cluster.DataDirectory, "nas"));
        await Cluster.CairnAsync("backup", "target", "add", "nas", target.FullName);
        string created = await Cluster.CairnAsync("backup", "create", "nas", "vms/db", "--format", "json");
        Backup = (string)JsonNode.Parse(created)![0]!["backup"]!["id"]!;
    }

    private async Task CreateBucketAsync()
    {
        await Cluster.CairnAsync("s3", "setup");
        string user = await Cluster.CairnAsync("s3", "user", "create", "alice", "--format", "json");
        AccessKey = (string)JsonNode.Parse(user)!["access_key"]!;
        await Cluster.CairnAsync("s3", "group", "create", "staff");

        await using CairnClient client = await Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(client, new(), default);
        BucketRecord record = await store.CreateAsync(new() { Name = "photos", Owner = "alice" }, default);
        Bucket bucket = store.Open(record);
        await bucket.PutAsync(
            "k",
            new(new MemoryStream([1]), 1),
            static () => new() { Owner = "alice" },
            null,
            default
        );
    }
}

using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Backups;

/// <summary>A cluster with the pool "vms".</summary>
[CollectionDefinition(nameof(BackupFixture))]
public sealed class BackupFixture : IAsyncLifetime, ICollectionFixture<BackupFixture>
{
    private CairnClient? _client;

    internal TestCluster Cluster { get; private set; } = null!;

    internal VolumePool Pool { get; private set; } = null!;

    public async ValueTask InitializeAsync()
    {
        Cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await Cluster.CreatePoolAsync("vms", pgs: 4);
        Pool = await VolumePool.OpenAsync(_client = await Cluster.ConnectAsync(), "vms");
    }

    public async ValueTask DisposeAsync()
    {
        await (_client?.DisposeAsync() ?? ValueTask.CompletedTask);
        await (Cluster?.DisposeAsync() ?? ValueTask.CompletedTask);
    }
}

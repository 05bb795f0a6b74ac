using Cairn.Client;

namespace Cairn.Backups.Tests;

/// <summary>A cluster with the pool "vms".</summary>
public sealed class BackupFixture : IAsyncLifetime
{
    private CairnClient? _client;

    internal InProcessCluster Cluster { get; private set; } = null!;

    internal VolumePool Pool { get; private set; } = null!;

    public async ValueTask InitializeAsync()
    {
        Cluster = await InProcessCluster.StartAsync();
        await Cluster.CreatePoolAsync("vms");
        _client = await Cluster.ConnectAsync();
        Pool = await VolumePool.OpenAsync(_client, "vms");
    }

    public async ValueTask DisposeAsync()
    {
        if (_client is not null)
        {
            await _client.DisposeAsync();
        }

        if (Cluster is not null)
        {
            await Cluster.DisposeAsync();
        }
    }
}

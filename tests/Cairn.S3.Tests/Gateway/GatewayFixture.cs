using Amazon.Runtime;

namespace Cairn.S3.Tests.Gateway;

/// <summary>A cluster with an erasure-coded data pool and two gateways.</summary>
[CollectionDefinition(nameof(GatewayFixture))]
public sealed class GatewayFixture : IAsyncLifetime, ICollectionFixture<GatewayFixture>
{
    internal InProcessCluster Cluster { get; private set; } = null!;

    internal InProcessGateway[] Gateways { get; private set; } = [];

    internal AWSCredentials User { get; private set; } = null!;

    public async ValueTask InitializeAsync()
    {
        Cluster = await InProcessCluster.StartAsync(osds: 3);
        await Cluster.CairnAsync("pool", "create", "s3", "--pg-num", "2", "--size", "1");
        await Cluster.CairnAsync("pool", "create", "bulk", "--erasure", "2+1");
        await Cluster.CairnAsync("s3", "setup", "--data-pool", "bulk");
        User = await InProcessGateway.CreateUserAsync(Cluster, "alice");
        Gateways = [new(Cluster, 7480), new(Cluster, 7490)];
        await Task.WhenAll(Gateways.Select(static gateway => gateway.StartAsync()));
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(Gateways.Select(static gateway => gateway.DisposeAsync().AsTask()));
        if (Cluster is not null)
        {
            await Cluster.DisposeAsync();
        }
    }
}

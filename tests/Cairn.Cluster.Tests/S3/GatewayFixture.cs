using Amazon.Runtime;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.S3;

/// <summary>A cluster with an erasure-coded data pool and two gateways.</summary>
[CollectionDefinition(nameof(GatewayFixture))]
public sealed class GatewayFixture : IAsyncLifetime, ICollectionFixture<GatewayFixture>
{
    internal TestCluster Cluster { get; private set; } = null!;

    internal GatewayProcess[] Gateways { get; private set; } = [];

    internal AWSCredentials User { get; private set; } = null!;

    public async ValueTask InitializeAsync()
    {
        Cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await Cluster.CreatePoolAsync("s3", pgs: 4);
        await Cluster.CairnAsync("pool", "create", "bulk", "--erasure", "2+1", "--pg-num", "4");
        await Cluster.CairnAsync("s3", "setup", "--data-pool", "bulk");
        User = await GatewayProcess.CreateUserAsync(Cluster, "alice");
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

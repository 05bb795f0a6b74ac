namespace Cairn.Admin.Tests;

/// <summary>One cluster for all tests of the collection. Each test uses its own pools and client names.</summary>
[CollectionDefinition(nameof(ClusterFixture))]
public sealed class ClusterFixture : IAsyncLifetime, ICollectionFixture<ClusterFixture>
{
    public InProcessCluster Cluster { get; private set; } = null!;

    public async ValueTask InitializeAsync() => Cluster = await InProcessCluster.StartAsync(osds: 3);

    public ValueTask DisposeAsync() => Cluster?.DisposeAsync() ?? ValueTask.CompletedTask;
}

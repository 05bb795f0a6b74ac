namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// One monitor and three OSDs for all tests that stop no daemon and change no cluster-wide state. Each test uses its
/// own pools and client names. The cluster starts on first use.
/// </summary>
public sealed class SharedCluster : IAsyncDisposable
{
    private readonly Lazy<Task<TestCluster>> _cluster = new(static () => TestCluster.StartAsync(mons: 1, osds: 3));

    public Task<TestCluster> GetAsync() => _cluster.Value;

    public async ValueTask DisposeAsync()
    {
        if (_cluster.IsValueCreated && _cluster.Value.IsCompletedSuccessfully)
        {
            TestCluster cluster = await _cluster.Value;
            await cluster.DisposeAsync();
        }
    }
}

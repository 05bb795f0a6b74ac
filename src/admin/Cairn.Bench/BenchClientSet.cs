using Cairn.Admin.Connection;
using Cairn.Client;

namespace Cairn.Bench;

/// <summary>The clients of a benchmark run, each with its own pool context.</summary>
internal sealed class BenchClientSet : IAsyncDisposable
{
    private readonly List<CairnClient> _clients = [];
    private readonly List<PoolContext> _pools = [];
    private readonly MonitorConnection _monitors;
    private readonly OsdAdminClients _osds;

    private BenchClientSet(MonitorConnection monitors)
    {
        _monitors = monitors;
        _osds = new OsdAdminClients(monitors);
    }

    public IReadOnlyList<PoolContext> Pools => _pools;

    public static async Task<BenchClientSet> ConnectAsync(
        MonitorConnection monitors,
        int count,
        string pool,
        CancellationToken cancellationToken
    )
    {
        BenchClientSet clients = new(monitors);
        for (int i = 0; i < count; i++)
        {
            CairnClient client = await monitors.ConnectClientAsync(cancellationToken);
            clients._clients.Add(client);

            PoolContext context = await client.OpenPoolAsync(pool, cancellationToken);
            clients._pools.Add(context);
        }

        return clients;
    }

    public ResourceUsageMeter CreateUsageMeter() => new(_clients[0].Map, _osds, _monitors);

    public async ValueTask DisposeAsync()
    {
        foreach (CairnClient client in _clients)
        {
            await client.DisposeAsync();
        }

        _osds.Dispose();
    }
}

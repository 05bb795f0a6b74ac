using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Bench;

/// <summary>The clients of a benchmark run, each with its own pool context.</summary>
internal sealed class BenchClientSet : IAsyncDisposable
{
    private readonly List<CairnClient> _clients = [];
    private readonly List<PoolContext> _pools = [];
    private readonly Invocation _cli;
    private readonly OsdAdminClients _osds;

    private BenchClientSet(Invocation cli)
    {
        _cli = cli;
        _osds = new OsdAdminClients(cli.Config, cli.Time);
    }

    public IReadOnlyList<PoolContext> Pools => _pools;

    public static async Task<BenchClientSet> ConnectAsync(Invocation cli, int count, string pool, CancellationToken cancellationToken)
    {
        BenchClientSet clients = new(cli);
        for (int i = 0; i < count; i++)
        {
            CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(
                CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
            clients._clients.Add(client);
            clients._pools.Add(await client.OpenPoolAsync(pool, cancellationToken));
        }

        return clients;
    }

    public ResourceUsageMeter CreateUsageMeter() => new(_clients[0].Map, _osds, _cli.Monitors);

    public async ValueTask DisposeAsync()
    {
        foreach (CairnClient client in _clients)
        {
            await client.DisposeAsync();
        }

        _osds.Dispose();
    }
}

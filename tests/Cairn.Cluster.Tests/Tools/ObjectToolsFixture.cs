using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Security;

namespace Cairn.Cluster.Tests.Tools;

/// <summary>
/// Every way to store and fetch objects, on one pool with one OSD. The maximum operation size is low, so that files
/// that exceed it are still small.
/// </summary>
public sealed class ObjectToolsFixture : IAsyncLifetime
{
    public const int OperationBytesMax = 32 << 20;

    private const string PoolName = "data";

    private readonly List<ObjectTool> _tools = [];
    private TestCluster? _cluster;
    private CairnClient? _client;
    private EntityIdentity? _identity;
    private ObjectServiceClients? _services;
    private PoolContext? _pool;

    public static IReadOnlyList<string> Names { get; } = ["library", "striper", "put", "put --striped", "grpc"];

    public IReadOnlyList<ObjectTool> All => _tools;

    /// <summary>The tools that differ in how they read and remove.</summary>
    public IEnumerable<ObjectTool> Readers => _tools.Where(static t => t.Name != "put --striped");

    public ObjectTool Striper => this["striper"];

    public ObjectTool this[string name] => _tools.Single(t => t.Name == name);

    /// <summary>Whether this writer stripes a file of this size across several objects.</summary>
    public bool IsStriped(string writer, int size) =>
        writer switch
        {
            "striper" or "put --striped" => size > StripedObject.ObjectSize,
            "put" => size > OperationBytesMax,
            _ => false,
        };

    public async ValueTask InitializeAsync()
    {
        _cluster = await TestCluster.StartAsync(mons: 1, osds: 1, $"osd_max_write_size={OperationBytesMax}");
        await _cluster.CreatePoolAsync(PoolName, size: 1, pgs: 8);
        _client = await _cluster.ConnectAsync();
        _pool = await _client.OpenPoolAsync(PoolName);
        CairnConfig config = CairnConfig.Load(_cluster.ConfPath, "client.admin");
        _identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        _services = new ObjectServiceClients(_identity, _client.Map.GetOsd(new OsdId(0))!.AdminAddress);
        _tools.AddRange([
            new LibraryTool(_pool),
            new StriperTool(_pool),
            new CommandTool("put", _cluster, PoolName),
            new CommandTool("put --striped", _cluster, PoolName, "--striped"),
            new ServiceTool(_services, _pool.PoolId),
        ]);
    }

    /// <summary>Counts the objects of a file other than its first.</summary>
    public async Task<int> CountPiecesAsync(string name)
    {
        int count = 0;
        await foreach (ListedObject piece in _pool!.WithNamespace(StripeNamespace.GetName("")).ListObjectsAsync())
        {
            if (piece.Name.StartsWith($"{name}.", StringComparison.Ordinal))
            {
                count++;
            }
        }

        return count;
    }

    public async ValueTask DisposeAsync()
    {
        _services?.Dispose();
        _identity?.Dispose();
        if (_client is not null)
        {
            await _client.DisposeAsync();
        }

        if (_cluster is not null)
        {
            await _cluster.DisposeAsync();
        }
    }
}

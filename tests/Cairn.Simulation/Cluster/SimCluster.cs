using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Coverage;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Time;
using Role = Cairn.Simulation.Network.Role;

namespace Cairn.Simulation.Cluster;

/// <summary>A complete simulated cluster, which runs on one thread from one seed.</summary>
public sealed class SimCluster
{
    private readonly List<ClientProcess> _clients = [];
    private readonly List<SimOsd> _osds = [];

    static SimCluster() => BufferRelease.IsPoisoning = true;

    /// <param name="createMonitorLink">
    /// Connects the OSDs to a monitor outside the simulation. By default, it is simulated too.
    /// </param>
    public SimCluster(
        ulong seed,
        ClusterOptions options,
        EventTrace trace,
        Func<SimCluster, IMonitorLink>? createMonitorLink = null
    )
    {
        Options = options;
        Random = new SeededRandom(seed);
        Log = trace;
        Network = new SimNetwork(Events, Random.Fork(), options.Network);
        Operations = new OperationHistory(Events);
        MonitorLink = createMonitorLink?.Invoke(this) ?? new SimMonitor(this);

        for (int osd = 0; osd < options.OsdCount; osd++)
        {
            AddOsd(options.GetHost(osd));
        }

        foreach (SimOsd osd in Osds)
        {
            osd.Start();
        }
    }

    public ClusterOptions Options { get; }

    public EventQueue Events { get; } = new();

    public SeededRandom Random { get; }

    public SimNetwork Network { get; }

    public IMonitorLink MonitorLink { get; }

    public SimMonitor Monitor =>
        MonitorLink as SimMonitor ?? throw new InvalidOperationException("the monitor is not simulated");

    /// <summary>
    /// Whether the monitor and the clients are simulated too, which the checkers and the faults require.
    /// </summary>
    public bool IsSelfContained => MonitorLink is SimMonitor;

    public IReadOnlyList<SimOsd> Osds => _osds;

    public IReadOnlyList<ClientProcess> Clients => _clients;

    /// <summary>
    /// The requests that were passed to PGs. The index is the token with which a PG addresses its reply.
    /// </summary>
    public List<OpArrival> Requests { get; } = [];

    public PlacementCache PlacementCache { get; } = new();

    public OperationHistory Operations { get; }

    public CoverageCounts Coverage { get; } = new();

    public EventTrace Log { get; }

    public PeeringChecker Peering { get; } = new();

    public ActivationChecker Activations { get; } = new();

    public DurabilityChecker Durability { get; } = new();

    public AtMostOnceChecker Executions { get; } = new();

    public ScrubChecker Scrubs { get; } = new();

    public FencingChecker Fences { get; } = new();

    public AuthorizationChecker Authorization { get; } = new();

    public PurgeChecker Purges { get; } = new();

    /// <summary>The newest report for each PG, as the monitor would have it.</summary>
    public SortedDictionary<PgId, PgStats> Stats { get; } = [];

    /// <summary>The addresses that receive new maps: all OSDs, and the clients that are running.</summary>
    public IEnumerable<Address> Subscribers
    {
        get
        {
            IEnumerable<Address> osds = Osds.Select(static osd => osd.Address);
            IEnumerable<ClientProcess> runningClients = _clients.Where(static client => client.IsRunning);
            return osds.Concat(runningClients.Select(static client => client.Address));
        }
    }

    /// <summary>Whether every PG of every pool is active and clean according to its current primary.</summary>
    public bool IsClean => GetUncleanPgs().Count == 0;

    /// <summary>Installs an empty disk for the next OSD ID. The OSD is neither created in the map nor started.</summary>
    public SimOsd AddOsd(string host)
    {
        var osd = new SimOsd(this, new OsdId(_osds.Count), host);
        _osds.Add(osd);
        return osd;
    }

    /// <summary>Starts a process that runs the client library.</summary>
    /// <param name="generation">The generation of its certificate.</param>
    /// <param name="host">The name of its host. By default, it has a host of its own.</param>
    public ClientProcess AddClient(string entity = ClientCaps.Administrator, uint generation = 0, string? host = null)
    {
        int number = _clients.Count;
        string hostName = host ?? $"client-host-{number}";
        var client = new ClientProcess(this, number, entity, generation, hostName);
        _clients.Add(client);
        return client;
    }

    public IMapSubscriber GetSubscriber(Address address) =>
        address.Role == Role.Osd ? Osds[address.Number] : _clients[address.Number];

    /// <summary>Records the statistics that a PG has published, unless newer ones are known.</summary>
    public void Report(PgStats stats)
    {
        Coverage.Count("state", stats.State);
        if (Stats.TryGetValue(stats.Pg, out PgStats? known) && IsOlder(stats, known))
        {
            return;
        }

        Stats[stats.Pg] = stats;
    }

    public IReadOnlyList<PgId> GetUncleanPgs()
    {
        OsdMap map = Monitor.Map;
        return [.. PlacementCache.ListPgs(map).Where(pg => !IsReportedClean(map, pg))];
    }

    public void Trace(string text) => Log.Add(Events.NowUs, text);

    private static bool IsOlder(PgStats stats, PgStats other)
    {
        if (stats.ReportedEpoch != other.ReportedEpoch)
        {
            return stats.ReportedEpoch < other.ReportedEpoch;
        }

        return stats.ReportedSequence < other.ReportedSequence;
    }

    private bool IsReportedClean(OsdMap map, PgId pg)
    {
        if (!Stats.TryGetValue(pg, out PgStats? stats))
        {
            return false;
        }

        bool isClean = stats.State.Contains("active+clean", StringComparison.Ordinal);
        return isClean && stats.ReportedBy == PlacementCache.Map(map, pg).ActingPrimary;
    }
}

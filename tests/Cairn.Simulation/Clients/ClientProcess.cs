using System.Collections.Concurrent;
using System.Globalization;
using System.Runtime.ExceptionServices;
using Cairn.Client;
using Cairn.Client.Objecter;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Objects.Operations;
using Cairn.Security;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Microsoft.Extensions.Logging;

namespace Cairn.Simulation.Clients;

/// <summary>
/// A process on a simulated host that runs the product's <see cref="CairnClient"/>, for which it provides the network,
/// the clock and the randomness. It starts with the monitors' newest map. Code that uses the client must be run with
/// <see cref="Start"/>.
/// </summary>
public sealed class ClientProcess : INetworkNode, IMapSubscriber, IClientEnvironment
{
    private const long TickIntervalMinUs = 500_000;
    private const long TickIntervalMaxUs = 1_500_000;

    private static readonly ConcurrentDictionary<string, CairnConfig> Configs = new();

    private readonly SimCluster _simCluster;
    private readonly SeededRandom _random;
    private readonly ProcessContext _context;
    private readonly SimMonitorSession _monitors;
    private readonly List<SimConnection> _connections = [];
    private int _unfinishedTasks;

    internal ClientProcess(SimCluster simCluster, int number, string entity, uint generation, string hostName)
    {
        _simCluster = simCluster;
        _random = simCluster.Random.Fork();
        _context = new ProcessContext(simCluster.Events);
        Number = number;
        HostName = hostName;
        Credential = new Credential(EntityName.Parse(entity), generation);
        Rights = new ClientPermissions(entity, generation);
        Time = new ProcessClock(simCluster.Events, _context);

        CairnConfig config = Configs.GetOrAdd(entity, LoadConfig);
        _monitors = new SimMonitorSession(simCluster, this, _random, config.GetDuration("rados_mon_op_timeout"));
        Client = new CairnClient(new CairnClientOptions(config) { Simulated = this });

        simCluster.Network.Attach(Address, this);
        Start(() => Client.ConnectAsync());
        ScheduleTick();
    }

    public CairnClient Client { get; }

    public int Number { get; }

    public string HostName { get; }

    public TimeProvider Time { get; }

    public Credential Credential { get; }

    /// <summary>The permissions that OSDs derive from the client's certificate.</summary>
    public ClientPermissions Rights { get; }

    public string Entity => Rights.Entity;

    /// <summary>The blocklist key that identifies only this process.</summary>
    public string BlocklistKey => string.Create(CultureInfo.InvariantCulture, $"{Entity}:{Client.Id}");

    /// <summary>Whether a command to blocklist this process has been submitted.</summary>
    public bool IsBlocklisted { get; set; }

    /// <summary>Lets a directed test observe or replace each reply of an OSD before the client gets it.</summary>
    public Func<OsdOpReply, OsdOpReply>? InterceptReply { get; set; }

    /// <summary>Lets a directed test delay the result of a command that the monitors have applied.</summary>
    public Func<Maps.Commands.Command, Task>? HoldResult { get; set; }

    public Address Address => Address.Client(Number);

    public bool IsRunning => !_context.IsKilled;

    public bool IsFrozen => _context.IsFrozen;

    /// <summary>
    /// The number of tasks from <see cref="Start"/> that have not completed. At the end of a run, there must be none.
    /// </summary>
    public int UnfinishedTasks => IsRunning ? _unfinishedTasks : 0;

    int INetworkNode.ProcessNumber => 0;

    /// <summary>
    /// Runs asynchronous code in this process. An exception that it does not handle fails the simulation.
    /// </summary>
    public void Start(Func<Task> work)
    {
        _unfinishedTasks++;
        Run(() => _ = SuperviseAsync(work));
    }

    /// <summary>Waits for simulated time, rounded down to milliseconds.</summary>
    public Task DelayAsync(long delayUs) => Task.Delay(TimeSpan.FromMicroseconds(delayUs), Time);

    /// <summary>
    /// Simulates kill -9: none of its code runs again. Each request that it has sent may still take effect.
    /// </summary>
    public void Kill() => _context.Kill();

    /// <summary>
    /// Simulates SIGSTOP: its timers and incoming messages are held until <see cref="Thaw"/>, and its clock continues.
    /// </summary>
    public void Freeze() => _context.Freeze();

    public void Thaw() => _context.Thaw();

    /// <inheritdoc cref="SimConnection.StallRequests"/>
    public void StallRequests(long untilUs)
    {
        foreach (SimConnection connection in _connections)
        {
            connection.StallRequests(untilUs);
        }
    }

    public void OnMaps(IReadOnlyList<OsdMap> maps, MapVersion? past, Epoch oldest) =>
        Run(() => _monitors.OnMaps(maps, past));

    public void OnConnectionLost(Address other) => Run(() => HandleConnectionLoss(other));

    internal void Run(Action action) => _context.Run(action);

    ulong IClientEnvironment.NextRandom() => _random.NextULong();

    IMonitorSession IClientEnvironment.CreateMonitorSession(CairnConfig config, ILogger logger) => _monitors;

    Task<IDataConnection> IClientEnvironment.ConnectAsync(OsdSession session, CancellationToken cancellationToken)
    {
        SimConnection connection = new(_simCluster, this, session, _random);
        _connections.RemoveAll(static c => c.IsClosed);
        _connections.Add(connection);
        return connection.ConnectAsync().WaitAsync(cancellationToken);
    }

    bool IClientEnvironment.TryDeferSends(IDeferredSender sends) => false;

    private static CairnConfig LoadConfig(string entity) =>
        CairnConfig.Load(null, entity, [new("fsid", SimMonitor.Fsid), new("mon_host", "mon:3300")]);

    private async Task SuperviseAsync(Func<Task> work)
    {
        try
        {
            await work();
            _unfinishedTasks--;
        }
        catch (Exception e)
        {
            // The exception is rethrown from the event loop, where no task can swallow it.
            _simCluster.Events.Schedule(0, () => ExceptionDispatchInfo.Throw(e));
        }
    }

    private void HandleConnectionLoss(Address other)
    {
        if (other == Address.Monitor)
        {
            _monitors.ResendCalls();
        }

        foreach (SimConnection connection in _connections.FindAll(c => c.Remote == other))
        {
            connection.Reset();
        }
    }

    private void ScheduleTick()
    {
        long delayUs = _random.NextInRange(TickIntervalMinUs, TickIntervalMaxUs);
        _simCluster.Events.Schedule(delayUs, () => Run(Tick));
    }

    private void Tick()
    {
        ScheduleTick();
        _monitors.RenewSubscription();
        _monitors.ResendCalls();
        ResetRandomConnections();
    }

    /// <summary>
    /// Resets some of the connections that have unanswered requests; see <see cref="ClusterOptions.ResetShare"/>.
    /// </summary>
    private void ResetRandomConnections()
    {
        IEnumerable<SimConnection> busy = _connections.Where(static connection => connection.AwaitsReplies);
        List<SimConnection> victims = _random.PickSome(busy, _simCluster.Options.ResetShare);
        foreach (SimConnection victim in victims)
        {
            victim.Reset();
        }
    }
}

using System.Globalization;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Listening;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.Wire;
using Cairn.Metrics;
using Cairn.Osd.Commands;
using Cairn.Osd.Heartbeats;
using Cairn.Osd.Maps;
using Cairn.Osd.Memory;
using Cairn.Osd.Peers;
using Cairn.Osd.Reports;
using Cairn.Osd.Scheduling;
using Cairn.Osd.Shards;
using Cairn.Osd.Tracing;
using Cairn.Pg.Hosting;
using Cairn.Security;
using Cairn.Store;
using Google.Protobuf;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>One OSD from its start to its end: opens the store, catches up with the maps, boots, serves, and stops in order.</summary>
internal sealed class OsdDaemon : IAsyncDisposable
{
    /// <summary>The metrics port of osd.0. Every other OSD adds its id. The other ports of 10,000 OSDs end just below.</summary>
    private const int MetricsPort = 26800;

    /// <summary>Busy clients wait for memory all the time, but only briefly. Only a longer wait is reported.</summary>
    private const long ShortagePatienceMs = 5000;

    private readonly OptionsInForce _central;
    private readonly Reservations _reservations;
    private readonly ShardServices _services;
    private volatile OsdOptions _options;
    private readonly IObjectStore _store;
    private readonly OsdMemory _memory;
    private readonly Preemption _preemption = new();
    private readonly ILogger _logger;
    private readonly MonitorSession _monitors;
    private readonly MapFetcher _fetcher;
    private readonly RecentMaps _maps = new();
    private readonly OsdMap? _storedMap;
    private readonly StoredMap _mapStore;
    private readonly MapFollower _follower;
    private uint _monitorsNoted;
    private readonly OsdClock _clock;
    private readonly ShardSet _shards = new();
    private readonly ClientDirectory _clients = new();
    private readonly StatsBoard _board = new();
    private readonly EntityIdentity _identity;
    private readonly KeptOut _keptOut;
    private readonly Func<string, Task> _lastWords;
    private readonly DiskPace _pace;
    private readonly string _disk;
    private readonly MetricsEndpoint _metrics;
    private readonly TraceExport _traces;
    private readonly StoreSpace _space;
    private readonly PeerLinks _peers;
    private readonly HeartbeatService _heartbeats;
    private readonly MonitorReports _reports;
    private readonly OsdStatsReporter _statsReporter;
    private readonly DataListener _listener;
    private readonly DataListener? _clusterListener;
    private readonly BootKeeper _boot;
    private readonly TaskCompletionSource<string> _outdated = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource<string> _fatal = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _stopping = new();
    private Task _loops = Task.CompletedTask;
    private Task _servesMetrics = Task.CompletedTask;

    /// <param name="lastWords">Tells the monitors why the OSD is ending.</param>
    public OsdDaemon(
        OsdOptions options,
        OptionsInForce central,
        IObjectStore store,
        OsdMemory memory,
        EntityIdentity identity,
        MonitorSession monitors,
        DataPlaneOptions dataPlane,
        Func<string, Task> lastWords,
        ILoggerFactory loggers)
    {
        _identity = identity;
        _clock = new OsdClock(identity.Time);
        _keptOut = dataPlane.KeptOut;
        _lastWords = lastWords;
        _options = options;
        _central = central;
        _store = store;
        _pace = new DiskPace(store);
        _disk = DeviceClass.DiskOf(options.DataDirectory);
        _memory = memory;
        _monitors = monitors;
        _logger = loggers.CreateLogger("Cairn.Osd");
        _metrics = new MetricsEndpoint(
            options.AdminAddress.Host,
            () => MetricsEndpoint.AddressOf(_central.Options.Config, options.AdminAddress, MetricsPort + options.Id.Value),
            new Dictionary<string, Func<CancellationToken, Task<MetricsReply>>> { ["/metrics"] = _ => Task.FromResult(Measure()) },
            Time,
            _logger);
        _traces = new TraceExport(options.Id, options.Fsid, _logger);
        _traces.SendTo(options.Traces.Endpoint);
        _storedMap = StoredMap.Read(store);
        _mapStore = new StoredMap(store);
        _fetcher = new MapFetcher(monitors);
        dataPlane = dataPlane with { Objection = ObjectionTo, MayAsk = MayAsk };
        var connector = new DataConnector(dataPlane);
        HostPort? clusterAddress = PeerRoutes.ChooseAddress(options.ClusterNetworks, options.DataAddress, PeerRoutes.ListOwnAddresses());
        var routes = new PeerRoutes(HasClusterNetwork: clusterAddress is not null);
        _peers = new PeerLinks(options.Id, connector, _logger, routes);
        // Heartbeats avoid local sockets, because they have to notice a failed network.
        var overNetwork = new DataConnector(dataPlane with { LocalSockets = false });
        _heartbeats = new HeartbeatService(
            options.Id, overNetwork, monitors, _maps, _clock, options.HeartbeatInterval, options.HeartbeatGrace, routes, _logger);
        _follower = new MapFollower(
            options.Id, _maps, _mapStore, _shards, _fetcher, OnMap, reason => _outdated.TrySetResult(reason), Time, _logger);
        _reports = new MonitorReports(options.Id, monitors, _maps, _logger);
        _statsReporter = new OsdStatsReporter(
            options.Id, _board, _shards, monitors, _maps, _clock, DescribeOsd, () => _options.ReportInterval, TakeOptionsAsync, _logger);
        _board.StateChanged = _statsReporter.ReportSoon;
        var endpoint = new DataPlaneEndpoint(
            options.Id, _shards, _maps, _clients, _clock, new DialBack(overNetwork, _maps, routes), _follower.Want, _logger);
        RequestBudget = new ReceiveBudget(options.RequestBytesMax, options.RequestsMax, Time);
        _listener = Listen(options.DataAddress, dataPlane, endpoint);
        _clusterListener = clusterAddress is { } back ? Listen(back, dataPlane, endpoint) : null;
        _boot = new BootKeeper(
            options, store.Identity.OsdUuid, store, monitors, _heartbeats, _listener.Address, _clusterListener?.Address, _logger);
        _space = new StoreSpace(store, _maps, Time, _logger);
        _reservations = new Reservations(_shards, options.BackfillsMax);
        ShardServices services = _services = NewShardServices(options);
        _shards.Start(options.ShardCount, options.UsesIoUring, (loop, number) => new Shard(services, number, loop, OnBug));
    }

    /// <summary>Completes, with the reason, when the OSD must stop at once.</summary>
    public Task<string> Fatal => _fatal.Task;

    /// <summary>The exception behind <see cref="Fatal"/>, if the cause was a bug.</summary>
    public Exception? Bug { get; private set; }

    /// <summary>
    /// Completes, with the reason, when the OSD has to restart to catch up: it was away for longer than the monitors keep maps.
    /// </summary>
    public Task<string> Outdated => _outdated.Task;

    public OsdId Id => _options.Id;

    public TimeProvider Time => _clock.Time;

    /// <summary>The configuration that is currently in force.</summary>
    public ConfigInForce Config => _central.Options;

    public TimeSpan OpComplaintTime => _options.OpComplaintTime;

    public Guid Fsid => _options.Fsid;

    /// <summary>Limits the memory held by clients' requests, whether they came over the data plane or over gRPC.</summary>
    public ReceiveBudget RequestBudget { get; }

    public StatsBoard Stats => _board;

    public SlowOpHistory SlowOps => _services.SlowOps;

    public ShardSet Shards => _shards;

    public RecentMaps Maps => _maps;

    /// <summary>
    /// The newest map, or the stored one while the OSD still waits for the monitors. Null if the OSD has never had a map.
    /// </summary>
    public OsdMap? NewestMap => _maps.IsEmpty ? _storedMap : _maps.Newest;

    /// <summary>Returns <see cref="NewestMap"/> together with some of the maps before it.</summary>
    public MapUpdate KnownMaps() => _maps.IsEmpty ? StoredMap.ReadAll(_store)! : _maps.ToUpdate();

    public OsdClock Clock => _clock;

    public string State => _stopping.IsCancellationRequested ? "stopping" : _boot.IsUp ? "active" : "booting";

    /// <summary>
    /// Returns why a peer's certificate is not accepted here, or null if it is. Clients are limited by their capabilities instead. Monitors
    /// have nothing to ask of an OSD.
    /// </summary>
    public string? ObjectionTo(Credential peer) => peer.Name.Type switch
    {
        EntityType.Client => null,
        EntityType.Monitor => $"{peer.Name} has no business here: OSDs serve clients and each other",
        _ => _maps.IsEmpty
            ? $"osd.{_options.Id.Value} has no map yet that could tell whether there is an {peer.Name}"
            : Roster.Objection(peer, _maps.Newest),
    };

    /// <summary>Returns why all gRPC calls of this peer are refused, or null if they are not.</summary>
    public string? ObjectionToCall(Credential peer) => ObjectionTo(peer) ?? peer.RevocationIn(NewestMap);

    /// <summary>Whether there is anything that this entity may ask this OSD for, as far as the newest map here says.</summary>
    public bool MayAsk(Credential entity) =>
        ObjectionTo(entity) is null && (_maps.IsEmpty || !_clients.Of(entity).MayNothing(_maps.Newest));

    /// <summary>Whether the entity may write anything. Nobody else has data to send.</summary>
    public bool MayWrite(Credential entity) =>
        MayAsk(entity) && (_maps.IsEmpty || _clients.Of(entity).CapsIn(_maps.Newest).AllowsAnywhere(Access.Write));

    /// <summary>Catches up, boots, and serves. Returns when the map has this OSD up.</summary>
    /// <param name="adminAddress">Where its gRPC services listen.</param>
    /// <exception cref="OsdStartException">The cluster does not know this OSD.</exception>
    public async Task StartAsync(HostPort adminAddress, CancellationToken cancellationToken)
    {
        _servesMetrics = GuardAsync(_metrics.RunAsync(_stopping.Token));
        var loader = new PgLoader(_store, _fetcher, stopping => _statsReporter.ReportMapAsync(_storedMap, stopping), Time, _logger);
        (IReadOnlyList<OsdMap> maps, IReadOnlyList<(PgId Pg, OsdMap Map)> stored) = await loader.FindAsync(_storedMap, cancellationToken);
        OsdMap newest = maps[^1];
        RequireKnown(newest);
        _mapStore.Keep(newest);
        _maps.Start(maps);
        _peers.SetMap(newest);
        foreach ((PgId pg, OsdMap map) in stored)
        {
            _shards.Of(pg).Post(new LoadWork(pg, map));
        }

        _shards.PostAll(new StartWork(MapView.Of(newest, _options.Id, null)));
        _logger.Started(_options.Id.Value, stored.Count, newest.Epoch, _listener.Address.ToString(), adminAddress.ToString());
        _monitors.Subscribe(newest, _follower, holdsData: true);
        _loops = Task.WhenAll(
            GuardAsync(_heartbeats.RunAsync(_stopping.Token)),
            GuardAsync(_reports.RunAsync(_stopping.Token)),
            GuardAsync(_statsReporter.RunAsync(_stopping.Token)),
            GuardAsync(TickAsync(_stopping.Token)),
            GuardAsync(WatchDiskAsync(_stopping.Token)),
            GuardAsync(WatchStoreAsync(_stopping.Token)));

        // Others send work to an OSD as soon as it is up, so it must not boot before its PGs have caught up with the map.
        await Task.WhenAny(_shards.RestAsync(), _fatal.Task).WaitAsync(cancellationToken);
        if (!_fatal.Task.IsCompleted)
        {
            await _boot.BootAsync(_maps, adminAddress, cancellationToken);
        }
    }

    /// <summary>Has the map show this OSD down first, so that others take over its PGs before its sockets close.</summary>
    public async ValueTask DisposeAsync()
    {
        _logger.Stopping();
        await _boot.StopAsync(_maps);
        await _shards.RestAsync();
        await _stopping.CancelAsync();
        await _loops;
        await _servesMetrics;
        _heartbeats.CloseAll();
        _peers.CloseAll();
        await _listener.DisposeAsync();
        await (_clusterListener?.DisposeAsync() ?? ValueTask.CompletedTask);
        await _monitors.DisposeAsync();
        await _shards.StopAsync();
        await _store.DisposeAsync();
        _traces.Dispose();
    }

    private ShardServices NewShardServices(OsdOptions options) => new()
    {
        Whoami = options.Id,
        Store = _store,
        Space = _space,
        PgOptions = options.Pg,
        Maps = _maps,
        Peers = _peers,
        Monitors = _reports,
        Stats = _board,
        Scheduling = options.Scheduling,
        OpComplaintMs = (long)options.OpComplaintTime.TotalMilliseconds,
        RequestBudget = RequestBudget,
        Clients = _clients,
        TraceRatio = options.Traces.Ratio,
        SlowOps = new SlowOpHistory { ThresholdUs = (long)options.OpHistoryThreshold.TotalMicroseconds },
        Reservations = _reservations,
        Shards = _shards,
        Clock = _clock,
        Logger = _logger,
        FetchHistory = (pg, from) => _ = _follower.FetchHistoryAsync(pg, from),
        WantMap = _follower.Want,
    };

    private DataListener Listen(HostPort address, DataPlaneOptions dataPlane, DataPlaneEndpoint endpoint) => new(
        dataPlane,
        new System.Net.IPEndPoint(System.Net.IPAddress.Parse(address.Host), address.Port),
        _ => endpoint,
        peer => peer.IsOsd ? null : RequestBudget,
        _logger);

    private void OnMap(MapView view)
    {
        _peers.SetMap(view.Map);
        _heartbeats.SetPeers(view.Map, view.PgPeers);
        _listener.CloseRefused();
        _clusterListener?.CloseRefused();
        if (view.Map.Monitors.Version > _monitorsNoted)
        {
            _monitorsNoted = view.Map.Monitors.Version;
            MonitorAddressFile.Write(_options.DataDirectory, view.Map.Monitors);
        }

        if (view.Map.Osd(_options.Id) is not { } self || self.Uuid != _store.Identity.OsdUuid)
        {
            StopWith(
                ErrorCode.OsdNotFound,
                $"map {view.Map.Epoch} no longer has osd.{_options.Id.Value} with our uuid: it was removed or replaced");
            return;
        }

        if (_identity.Credential.RevocationIn(view.Map) is { } revocation)
        {
            StopWith(ErrorCode.CertificateRejected, revocation);
            return;
        }

        _boot.OnMap(view.Map, self);
    }

    private void RequireKnown(OsdMap map)
    {
        int id = _options.Id.Value;
        if (Roster.Objection(EntityName.Osd(id), map) is { } why)
        {
            throw new OsdStartException(ErrorCode.OsdNotFound, why);
        }

        OsdState self = map.Osd(_options.Id)!;
        if (self.Uuid != _store.Identity.OsdUuid)
        {
            throw new OsdStartException(
                ErrorCode.StoreMismatch,
                $"the cluster's osd.{id} has uuid {self.Uuid}, the store in {_options.DataDirectory} is that of {_store.Identity.OsdUuid}");
        }
    }

    private async Task TickAsync(CancellationToken stopping)
    {
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), Time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            _shards.PostAll(TickWork.Everyone);
            _memory.Tick();
            _pace.Tick();
            _preemption.Tick();
        }
    }

    /// <summary>Runs in its own loop, so that nothing that waits for the store can block it.</summary>
    private async Task WatchDiskAsync(CancellationToken stopping)
    {
        var disk = new DiskWatch((int)Math.Ceiling(_options.DiskTimeout.TotalSeconds));
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), Time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            _store.Kick(); // Transactions held back by a long loop iteration would otherwise seem to wait for the disk.
            if (disk.IsHung(_store.DurableSequence, _store.HasPending, _store.IsLocked))
            {
                HungDisk.End(
                    "cairn-osd",
                    $"the disk of {_options.DataDirectory} has taken nothing for {_options.DiskTimeout.TotalSeconds:0} s: "
                    + "ending, so that others take over",
                    _lastWords);
            }
        }
    }

    private async Task WatchStoreAsync(CancellationToken stopping)
    {
        StoreFailedException failure = await _store.Failed.WaitAsync(stopping);
        StopWith(ErrorCode.StoreFailed, $"the store failed: {failure.Message}");
    }

    /// <summary>Applies the options that can change at run time. Each shard picks them up when it reaches the posted work.</summary>
    private async Task TakeOptionsAsync(ulong digest, CancellationToken stopping)
    {
        if (!await _central.RefreshAsync(digest, stopping))
        {
            return;
        }

        OsdOptions options = _options = OsdOptions.From(_central.Options.Config, _options.Id.Value);
        DaemonHost.SetMinimumLevel(_central.Options.Config);
        RequestBudget.Resize(options.RequestBytesMax, options.RequestsMax);
        _services.PgOptions = options.Pg;
        _services.Scheduling = options.Scheduling;
        _services.OpComplaintMs = (long)options.OpComplaintTime.TotalMilliseconds;
        _services.SlowOps.ThresholdUs = (long)options.OpHistoryThreshold.TotalMicroseconds;
        _services.TraceRatio = options.Traces.Ratio;
        _traces.SendTo(options.Traces.Endpoint);
        _reservations.Resize(options.BackfillsMax);
        _shards.PostAll(new QueryWork(static shard => shard.TakeOptions()));
    }

    private OsdStat DescribeOsd()
    {
        if (RequestBudget.DescribeShortage(ShortagePatienceMs) is { } shortage)
        {
            _keptOut.Note(shortage);
        }

        StoreUsage usage = _store.Usage;
        var stat = new OsdStat
        {
            Osd = _options.Id.Value,
            UpFrom = _maps.Newest.Osd(_options.Id)?.UpFrom.Value ?? 0,
            CapacityBytes = (ulong)usage.TotalBytes,
            UsedBytes = (ulong)usage.UsedBytes,
            AvailableBytes = (ulong)Math.Max(0, usage.TotalBytes - usage.UsedBytes),
            StoredBytes = (ulong)usage.DataBytes,
            Full = _space.IsFull,
            Pgs = (uint)_shards.All.Sum(static s => s.Counts.Pgs),
            ReadErrors = (ulong)_shards.All.Sum(static s => s.Counts.ReadErrors),
            SlowOps = (uint)_shards.All.Sum(static s => s.Counts.SlowOps),
            OldestOpMs = (ulong)_shards.All.Max(static s => s.Counts.OldestOpMs),
            SlowestHeartbeatMs = (ulong)_heartbeats.TakeSlowestMs(),
            ScrubIntervalMs = (ulong)_options.Pg.ScrubTimes.IntervalMs,
            DeepScrubIntervalMs = (ulong)_options.Pg.ScrubTimes.DeepIntervalMs,
            Version = ProgramVersion.Text,
            Rules = ProgramRules.Newest,
            KeptOut = { _keptOut.Reasons },
            CertificateEndsUnixMs = _identity.EndsUnixMs,
            CaEndsUnixMs = _identity.AuthorityEndsUnixMs,
            OrphanedPgs = (uint)_shards.All.Sum(static s => s.Counts.Orphans),
            MetricsAddress = _metrics.Address,
            MetricsProblem = _metrics.Problem,
            Host = Environment.MachineName,
            Disk = _disk,
        };
        _pace.Describe(stat);
        stat.DiskIo = _shards.DiskIo;
        stat.SlowPeers.AddRange(_heartbeats.ListSlowPeers());
        stat.HeartbeatPeers.AddRange(_heartbeats.Peers.Select(static o => o.Value));
        return stat;
    }

    private MetricsReply Measure()
    {
        string name = $"osd.{_options.Id.Value}";
        MetricPage page = new OsdMetrics(name).Describe(
            _store.Usage, [.. _shards.All.Select(static s => s.Counts)], [.. _shards.All.Select(static s => s.Answers)], _board.Recovered);
        ProcessMetrics.AddTo(page, name);
        return MetricsReply.Of(page);
    }

    private void OnBug(Exception e)
    {
        if (e is StoreFailedException)
        {
            StopWith(ErrorCode.StoreFailed, $"the store failed: {e.Message}");
            return;
        }

        _logger.Fatal(e.Message, e);
        Bug ??= e;
        _fatal.TrySetResult(ErrorCode.Internal.Format(e.Message));
    }

    private void StopWith(ErrorCode code, string reason)
    {
        if (_fatal.TrySetResult(code.Format(reason)))
        {
            _logger.Fatal(reason, null);
        }
    }

    private async Task GuardAsync(Task loop)
    {
        try
        {
            await loop;
        }
        catch (OperationCanceledException) when (_stopping.IsCancellationRequested)
        {
            // The OSD is stopping.
        }
        catch (Exception e)
        {
            OnBug(e);
        }
    }
}

/// <summary>The OSD can't start; the message says why.</summary>
internal sealed class OsdStartException(ErrorCode code, string message, Exception? inner = null) : Exception(message, inner), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}

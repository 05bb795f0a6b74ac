using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Commands;
using Cairn.Osd.Encryption;
using Cairn.Osd.Maps;
using Cairn.Osd.Memory;
using Cairn.Osd.Reports;
using Cairn.Osd.Scheduling;
using Cairn.Osd.Shards;
using Cairn.Osd.Smart;
using Cairn.Osd.Tracing;
using Cairn.Pg.Hosting;
using Cairn.Security;
using Cairn.Store;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>
/// Manages the lifecycle of one OSD: loads its PGs, catches up with the maps, boots, serves requests, and shuts down
/// cleanly.
/// </summary>
/// <remarks>
/// This class creates and connects the components, and determines the order in which they start and stop.
/// </remarks>
internal sealed class OsdDaemon : IAsyncDisposable
{
    private readonly OsdConfigTracker _configTracker;
    private readonly OsdOptionsUpdater _optionsUpdater;
    private readonly EntityIdentity _identity;
    private readonly OsdClock _clock;
    private readonly ILogger _logger;

    // The store, and the shards that run the PGs.
    private readonly IObjectStore _store;
    private readonly OsdMemoryManager _memory;
    private readonly ShardSet _shards = new();
    private readonly ShardServices _services;
    private readonly SchedulingPolicyTuner _schedulingPolicyTuner = new();

    // Maps.
    private readonly SharedMapCache _maps = new();
    private readonly OsdMap? _storedMap;
    private readonly PersistentMapStore _mapStore;
    private readonly MapFetcher _fetcher;
    private readonly MapDistributor _mapDistributor;
    private uint _savedMonitorsVersion;

    // Connections to the monitors, other OSDs and clients.
    private readonly MonitorSession _monitors;
    private readonly MonitorRequestBatcher _monitorRequests;
    private readonly OsdNetwork _network;
    private readonly ClientCapsCache _clients = new();

    // Statistics, metrics and traces.
    private readonly PgStatsTable _pgStats = new();
    private readonly DiskLatencyTracker _diskLatency;
    private readonly SmartReporter _smart;
    private readonly OsdStatsReporter _statsReporter;
    private readonly MetricsEndpoint _metrics;
    private readonly TraceExporter _traces;

    // Startup and shutdown.
    private readonly BootManager _boot;
    private readonly OsdWatchdog _watchdog;
    private readonly OsdSupervisor _supervisor;
    private readonly TaskCompletionSource<string> _restartRequired = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );
    private readonly CancellationTokenSource _stopping = new();
    private Task _loops = Task.CompletedTask;
    private Task _metricsTask = Task.CompletedTask;

    /// <summary>
    /// Creates the components in the order of their dependencies, and starts the listeners and the shards. The PGs are
    /// loaded later, by <see cref="StartAsync"/>.
    /// </summary>
    /// <param name="reportExitReason">Reports the OSD's exit reason to the monitors.</param>
    public OsdDaemon(
        OsdOptions options,
        OsdConfigTracker configTracker,
        IObjectStore store,
        OsdMemoryManager memory,
        EntityIdentity identity,
        MonitorSession monitors,
        DataPlaneOptions dataPlane,
        Func<string, Task> reportExitReason,
        ILoggerFactory loggers
    )
    {
        _identity = identity;
        _clock = new OsdClock(identity.Time);
        _configTracker = configTracker;
        _store = store;
        _memory = memory;
        _monitors = monitors;
        _diskLatency = new DiskLatencyTracker(store);
        string disk = DeviceClassDetector.GetDiskPath(options.DataDirectory);
        _logger = loggers.CreateLogger("Cairn.Osd");
        _smart = SmartReporter.Create(options.DataDirectory, _logger);
        _supervisor = new OsdSupervisor(_logger, _stopping.Token);
        _traces = new TraceExporter(options.Id, options.Fsid, _logger);
        _traces.SetEndpoint(options.Traces.Endpoint);

        // The Create helpers below read the fields that were assigned before them, so the order matters.
        _storedMap = PersistentMapStore.ReadNewest(store);
        _mapStore = new PersistentMapStore(store);
        _fetcher = new MapFetcher(monitors);
        _mapDistributor = CreateMapDistributor(options.Id);

        // The network accepts connections as soon as it is created, so the access policy must exist by then.
        AccessPolicy = new OsdAccessPolicy(options.Id, _maps, _clients);
        _network = CreateNetwork(options, dataPlane);
        _boot = CreateBootManager(options);

        _monitorRequests = new MonitorRequestBatcher(options.Id, monitors, _maps, _logger);
        _services = CreateShardServices(options);
        _optionsUpdater = new OsdOptionsUpdater(options, configTracker, _services, _traces);
        _watchdog = new OsdWatchdog(store, _shards, _optionsUpdater, reportExitReason, Time);

        _metrics = new OsdMetricsSource(options, configTracker, _services).CreateEndpoint(Time, _logger);
        _statsReporter = CreateStatsReporter(disk);
        _pgStats.StateChanged = _statsReporter.ScheduleReport;

        _shards.Start(options.ShardCount, options.UsesIoUring, (loop, number) =>
            new Shard(_services, number, loop, _supervisor.OnUnhandledException)
        );
    }

    /// <inheritdoc cref="OsdSupervisor.FatalError"/>
    public Task<string> FatalError => _supervisor.FatalError;

    /// <inheritdoc cref="OsdSupervisor.FatalException"/>
    public Exception? FatalException => _supervisor.FatalException;

    /// <summary>
    /// Completes with the reason when the OSD must restart to catch up, because the monitors have trimmed maps that it
    /// missed.
    /// </summary>
    public Task<string> RestartRequired => _restartRequired.Task;

    public OsdId Id => Options.Id;

    public TimeProvider Time => _clock.Time;

    /// <summary>The effective configuration.</summary>
    public EffectiveConfig Config => _configTracker.Options;

    public TimeSpan OpComplaintTime => Options.OpComplaintTime;

    public Guid Fsid => Options.Fsid;

    public OsdAccessPolicy AccessPolicy { get; }

    /// <inheritdoc cref="OsdNetwork.RequestBudget"/>
    public ReceiveBudget RequestBudget => _network.RequestBudget;

    public PgStatsTable Stats => _pgStats;

    public SlowOpHistory SlowOps => _services.SlowOps;

    public ShardSet Shards => _shards;

    public SharedMapCache Maps => _maps;

    /// <summary>
    /// The newest map, or the stored one while the OSD still waits for the monitors. Null if the OSD has never had a
    /// map.
    /// </summary>
    public OsdMap? NewestMap => _maps.IsEmpty ? _storedMap : _maps.Newest;

    /// <summary>Returns <see cref="NewestMap"/> together with some of the maps before it.</summary>
    public MapUpdate GetKnownMaps() => _maps.IsEmpty ? PersistentMapStore.ReadAll(_store)! : _maps.ToMapUpdate();

    /// <summary>Returns a map that has been <see cref="NewestMap"/>, and then each earlier one that this OSD has.</summary>
    public IEnumerable<OsdMap> WalkMapsBackFrom(OsdMap newest)
    {
        // The cache is empty until the OSD has reached the monitors.
        if (_maps.IsEmpty)
        {
            IEnumerable<OsdMap> stored = PersistentMapStore.ReadMaps(_store);
            return stored.TakeWhile(map => map.Epoch <= newest.Epoch).Reverse();
        }

        return _maps.WalkBackFrom(newest);
    }

    public uint AdoptedCaVersion => _identity.AdoptedCaVersion;

    public OsdClock Clock => _clock;

    public string State
    {
        get
        {
            if (_stopping.IsCancellationRequested)
            {
                return "stopping";
            }

            return _boot.IsUp ? "active" : "booting";
        }
    }

    private OsdOptions Options => _optionsUpdater.Current;

    /// <summary>Catches up with the maps, boots, and starts serving. Returns when the OSD is marked up.</summary>
    /// <param name="adminAddress">The address of the OSD's gRPC services.</param>
    /// <exception cref="OsdStartException">This OSD does not exist in the cluster.</exception>
    public async Task StartAsync(HostPort adminAddress, CancellationToken cancellationToken)
    {
        _metricsTask = _supervisor.SuperviseAsync(_metrics.RunAsync(_stopping.Token));

        PgLoader.LoadResult loaded = await LoadPgsAndMapsAsync(cancellationToken);
        OsdMap newest = loaded.Maps[^1];
        ValidateOwnMapEntry(newest);
        InstallMapsAndPgs(loaded, newest);
        _logger.Started(
            Id.Value,
            loaded.Stored.Count,
            newest.Epoch,
            _network.DataAddress.ToString(),
            adminAddress.ToString()
        );

        _monitors.Subscribe(newest, _mapDistributor, isOsd: true);
        _loops = RunBackgroundLoopsAsync(_stopping.Token);

        await BootWhenPgsHaveCaughtUpAsync(adminAddress, cancellationToken);
    }

    /// <summary>
    /// Stops the OSD. It is marked down first, so that other OSDs take over its PGs before its sockets close.
    /// </summary>
    public async ValueTask DisposeAsync()
    {
        _logger.Stopping();
        await _boot.StopAsync(_maps);
        await _shards.DrainAsync();

        await _stopping.CancelAsync();
        await _loops;
        await _metricsTask;

        await _network.DisposeAsync();
        await _monitors.DisposeAsync();
        await _shards.StopAsync();
        await _store.DisposeAsync();
        _traces.Dispose();
    }

    /// <summary>
    /// Asks the monitors to mark this OSD up, unless it fails first. Peers send work to an OSD as soon as it is up, so
    /// the shards must first have processed the maps that are queued for their PGs.
    /// </summary>
    private async Task BootWhenPgsHaveCaughtUpAsync(HostPort adminAddress, CancellationToken cancellationToken)
    {
        await Task.WhenAny(_shards.DrainAsync(), FatalError).WaitAsync(cancellationToken);
        bool hasFailed = FatalError.IsCompleted;
        if (!hasFailed)
        {
            await _boot.BootAsync(_maps, adminAddress, cancellationToken);
        }
    }

    private BootManager CreateBootManager(OsdOptions options) =>
        new(
            options,
            _store.Identity.OsdUuid,
            _store,
            _monitors,
            _network.Prober,
            _network.DataAddress,
            _network.ClusterAddress,
            _logger
        );

    /// <summary>Makes the shards load each PG at its own map, and then advance all of them to the newest.</summary>
    private void PostStoredPgsToShards(IReadOnlyList<(PgId Pg, OsdMap Map)> stored, OsdMap newest)
    {
        foreach ((PgId pg, OsdMap map) in stored)
        {
            _shards.GetShard(pg).Post(new LoadPgWorkItem(pg, map));
        }

        LocalPgMapping mapping = LocalPgMapping.Create(newest, Id, previous: null);
        _shards.PostToAllShards(new InitialMapWorkItem(mapping));
    }

    private MapDistributor CreateMapDistributor(OsdId id) =>
        new(
            id,
            _maps,
            _mapStore,
            _shards,
            _fetcher,
            OnMap,
            reason => _restartRequired.TrySetResult(reason),
            Time,
            _logger
        );

    private OsdNetwork CreateNetwork(OsdOptions options, DataPlaneOptions dataPlane)
    {
        dataPlane = dataPlane with
        {
            RefusalReason = AccessPolicy.GetRefusalReason,
            HasCapabilities = AccessPolicy.HasAnyAccess,
            GetMap = () => NewestMap,
        };
        return new OsdNetwork(
            options,
            dataPlane,
            _monitors,
            _shards,
            _maps,
            _clients,
            _clock,
            _mapDistributor.RequestMap,
            _logger
        );
    }

    private OsdStatsReporter CreateStatsReporter(string disk)
    {
        var collector = new OsdStatCollector(
            _optionsUpdater,
            _services,
            _network,
            _watchdog,
            _diskLatency,
            _smart,
            _metrics,
            _identity,
            disk
        );
        return new OsdStatsReporter(
            Id,
            _pgStats,
            _shards,
            _monitors,
            _maps,
            _clock,
            describeOsd: collector.Collect,
            interval: () => Options.ReportInterval,
            onConfigDigest: _optionsUpdater.RefreshAsync,
            _logger
        );
    }

    private ShardServices CreateShardServices(OsdOptions options) =>
        new()
        {
            Whoami = options.Id,
            Store = _store,
            Space = new StoreSpacePolicy(_store, _maps, Time, _logger),
            PgOptions = options.Pg,
            Maps = _maps,
            Peers = _network.Peers,
            Monitors = _monitorRequests,
            Stats = _pgStats,
            Scheduling = options.Scheduling,
            OpComplaintMs = (long)options.OpComplaintTime.TotalMilliseconds,
            RequestBudget = RequestBudget,
            PeerBudget = _network.PeerBudget,
            ReplyBudget = new ReceiveBudget(options.MaxReplyBytes, options.MaxRequests, Time),
            RejectionLog = _network.RejectionLog,
            Clients = _clients,
            TraceRatio = options.Traces.Ratio,
            SlowOps = new SlowOpHistory { ThresholdUs = (long)options.OpHistoryThreshold.TotalMicroseconds },
            ReservationManager = new ReservationManager(_shards, options.MaxBackfills),
            Shards = _shards,
            Clock = _clock,
            Logger = _logger,
            FetchHistory = (pg, from) => _ = _mapDistributor.FetchHistoryAsync(pg, from),
            RequestMap = _mapDistributor.RequestMap,
        };

    /// <summary>
    /// Applies a new map to everything except the PGs, and stops the OSD if the map no longer admits it.
    /// </summary>
    private void OnMap(LocalPgMapping view)
    {
        _network.OnMap(view);

        OsdMap map = view.Map;
        SaveMonitorAddressesIfChanged(map);

        OsdState? self = map.GetOsd(Id);
        if (self is null || self.Uuid != _store.Identity.OsdUuid)
        {
            _supervisor.Abort(
                ErrorCode.OsdNotFound,
                $"osd.{Id.Value} was removed or replaced: "
                    + $"map epoch {map.Epoch} no longer lists it with this store's UUID"
            );
            return;
        }

        string? revocation = _identity.Credential.GetRevocationReason(map);
        if (revocation is not null)
        {
            _supervisor.Abort(ErrorCode.CertificateRejected, revocation);
            return;
        }

        _boot.OnMap(map, self);
    }

    /// <summary>
    /// Saves the addresses, so that the next start finds monitors that are not in the configuration file.
    /// </summary>
    private void SaveMonitorAddressesIfChanged(OsdMap map)
    {
        if (map.Monitors.Version > _savedMonitorsVersion)
        {
            _savedMonitorsVersion = map.Monitors.Version;
            MonitorAddressFile.Write(Options.DataDirectory, map.Monitors);
        }
    }

    /// <summary>Finds the stored PGs, and fetches the maps that they need from the monitors.</summary>
    private Task<PgLoader.LoadResult> LoadPgsAndMapsAsync(CancellationToken cancellationToken)
    {
        var loader = new PgLoader(
            _store,
            _fetcher,
            checkWithLeader: stopping => _statsReporter.VerifyMapHistoryAsync(_storedMap, stopping),
            Time,
            _logger
        );
        return loader.LoadPgsAndMapsAsync(_storedMap, cancellationToken);
    }

    /// <summary>Passes the loaded maps to the components that use them, and the stored PGs to their shards.</summary>
    private void InstallMapsAndPgs(PgLoader.LoadResult loaded, OsdMap newest)
    {
        _mapStore.Save(newest);
        _maps.Initialize(loaded.Maps);
        _network.Peers.SetMap(newest);
        PostStoredPgsToShards(loaded.Stored, newest);
    }

    /// <summary>Throws unless the map lists this OSD, and its entry matches the store.</summary>
    private void ValidateOwnMapEntry(OsdMap map)
    {
        int id = Id.Value;
        string? reason = CertificateValidator.GetRefusalReason(EntityName.Osd(id), map);
        if (reason is not null)
        {
            throw new OsdStartException(ErrorCode.OsdNotFound, reason);
        }

        // An attacker could have replaced the LUKS header with a plain store that has the same identity.
        bool mustBeEncrypted = map.Encryption.EncryptedOsds.Contains(id);
        if (mustBeEncrypted && EncryptedDisks.GetDevices(Config.Config).Length == 0)
        {
            throw new OsdStartException(
                ErrorCode.StoreMismatch,
                $"osd.{id} is encrypted, but its osd_luks_block is not set"
            );
        }

        OsdState self = map.GetOsd(Id)!;
        if (self.Uuid != _store.Identity.OsdUuid)
        {
            throw new OsdStartException(
                ErrorCode.StoreMismatch,
                $"osd.{id} has UUID {self.Uuid} in the cluster map, but the store in {Options.DataDirectory} has UUID "
                    + $"{_store.Identity.OsdUuid}"
            );
        }
    }

    private Task RunBackgroundLoopsAsync(CancellationToken stopping) =>
        Task.WhenAll(
            _supervisor.SuperviseAsync(_network.Heartbeats.RunAsync(stopping)),
            _supervisor.SuperviseAsync(_monitorRequests.RunAsync(stopping)),
            _supervisor.SuperviseAsync(_statsReporter.RunAsync(stopping)),
            _supervisor.SuperviseAsync(RunTickLoopAsync(stopping)),
            _supervisor.SuperviseAsync(_smart.RunAsync(Time, stopping)),
            _supervisor.SuperviseAsync(RotateDiskKeysAsync(stopping)),
            _supervisor.SuperviseAsync(_watchdog.RunAsync(stopping)),
            _supervisor.SuperviseAsync(_supervisor.AbortOnStoreFailureAsync(_store))
        );

    private Task RotateDiskKeysAsync(CancellationToken stopping)
    {
        LuksDevice[] devices = EncryptedDisks.GetDevices(Config.Config);
        if (devices.Length == 0)
        {
            return Task.CompletedTask;
        }

        var keys = new DiskKeyManager(_store.Identity, devices, new MonitorDiskKeyStore(_monitors));
        var rotator = new DiskKeyRotator(keys, () => _maps.Newest.Encryption, Time, _logger);
        return rotator.RunAsync(stopping);
    }

    private async Task RunTickLoopAsync(CancellationToken stopping)
    {
        var probe = new DiskProbe(_store);
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), Time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            _shards.PostToAllShards(TickWorkItem.AllPgs);
            _memory.Tick();
            _diskLatency.Tick();
            _schedulingPolicyTuner.Tick();
            if (_maps.Newest.IsSlow(Id))
            {
                probe.Start();
            }
        }
    }
}

/// <summary>The OSD cannot start. The message gives the reason.</summary>
internal sealed class OsdStartException(ErrorCode code, string message, Exception? inner = null)
    : Exception(message, inner),
        IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}

using System.Net;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Listening;
using Cairn.Hosting.Options;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.Wire;
using Cairn.Metrics;
using Cairn.Osd.Commands;
using Cairn.Osd.Encryption;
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

/// <summary>
/// Manages the lifecycle of one OSD: opens the store, catches up with the maps, boots, serves requests, and shuts down
/// cleanly.
/// </summary>
internal sealed class OsdDaemon : IAsyncDisposable
{
    /// <summary>A stall of the disk or of a shard raises SLOW_OPS after this long.</summary>
    private const int ReportedStallSeconds = 5;

    /// <summary>A stuck shard stops the OSD after this long, or after the disk timeout if that is longer.</summary>
    private const int StuckSeconds = 30;

    /// <summary>
    /// The metrics port of osd.0; other OSDs add their ID. The other ports of 10,000 OSDs end just below it.
    /// </summary>
    private const int MetricsPort = 26800;

    /// <summary>The minimum wait for memory that is reported. Busy clients wait briefly all the time.</summary>
    private const long ShortageThresholdMs = 5000;

    private readonly OsdConfigTracker _configTracker;
    private readonly ReservationManager _reservationManager;
    private readonly ShardServices _services;
    private volatile OsdOptions _options;
    private readonly IObjectStore _store;
    private readonly OsdMemoryManager _memory;
    private readonly SchedulingPolicyTuner _schedulingPolicyTuner = new();
    private readonly ILogger _logger;
    private readonly MonitorSession _monitors;
    private readonly MapFetcher _fetcher;
    private readonly SharedMapCache _maps = new();
    private readonly OsdMap? _storedMap;
    private readonly PersistentMapStore _mapStore;
    private readonly MapDistributor _mapDistributor;
    private uint _savedMonitorsVersion;
    private readonly OsdClock _clock;
    private readonly ShardSet _shards = new();
    private readonly ClientCapsCache _clients = new();
    private readonly PgStatsTable _pgStats = new();
    private readonly EntityIdentity _identity;
    private readonly RejectionLog _rejectionLog;
    private readonly Func<string, Task> _reportExitReason;
    private readonly DiskLatencyTracker _diskLatency;
    private readonly string _disk;
    private readonly MetricsEndpoint _metrics;
    private readonly TraceExporter _traces;
    private readonly StoreSpacePolicy _space;
    private readonly PeerLinkManager _peers;
    private readonly HeartbeatService _heartbeats;
    private readonly MonitorRequestBatcher _reports;
    private readonly OsdStatsReporter _statsReporter;
    private readonly DataListener _listener;
    private readonly DataListener? _clusterListener;
    private readonly BootManager _boot;
    private readonly TaskCompletionSource<string> _restartRequired = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );
    private readonly TaskCompletionSource<string> _fatalError = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _stopping = new();
    private volatile int _stalledSeconds;
    private Task _loops = Task.CompletedTask;
    private Task _metricsTask = Task.CompletedTask;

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
        _rejectionLog = dataPlane.RejectionLog;
        _reportExitReason = reportExitReason;
        _options = options;
        _configTracker = configTracker;
        _store = store;
        _diskLatency = new DiskLatencyTracker(store);
        _disk = DeviceClassDetector.GetDiskPath(options.DataDirectory);
        _memory = memory;
        _monitors = monitors;
        _logger = loggers.CreateLogger("Cairn.Osd");
        _metrics = CreateMetricsEndpoint(options);
        _traces = new TraceExporter(options.Id, options.Fsid, _logger);
        _traces.SetEndpoint(options.Traces.Endpoint);

        _storedMap = PersistentMapStore.ReadNewest(store);
        _mapStore = new PersistentMapStore(store);
        _fetcher = new MapFetcher(monitors);

        dataPlane = dataPlane with
        {
            RefusalReason = GetRefusalReason,
            HasCapabilities = HasAnyAccess,
            GetMap = () => NewestMap,
        };
        var connector = new DataConnector(dataPlane);
        HostPort? clusterAddress = PeerAddressSelector.SelectClusterAddress(
            options.ClusterNetworks,
            options.DataAddress,
            PeerAddressSelector.ListLocalAddresses()
        );
        var addressSelector = new PeerAddressSelector(HasClusterNetwork: clusterAddress is not null);
        _peers = new PeerLinkManager(options.Id, connector, _logger, addressSelector);

        // Heartbeats avoid local sockets, because they have to notice a failed network.
        var networkConnector = new DataConnector(dataPlane with { LocalSockets = false });
        _heartbeats = new HeartbeatService(
            options.Id,
            networkConnector,
            monitors,
            _maps,
            _clock,
            options.HeartbeatInterval,
            options.HeartbeatGrace,
            addressSelector,
            _logger
        );

        _mapDistributor = new MapDistributor(
            options.Id,
            _maps,
            _mapStore,
            _shards,
            _fetcher,
            OnMap,
            reason => _restartRequired.TrySetResult(reason),
            Time,
            _logger
        );
        _reports = new MonitorRequestBatcher(options.Id, monitors, _maps, _logger);
        _statsReporter = new OsdStatsReporter(
            options.Id,
            _pgStats,
            _shards,
            monitors,
            _maps,
            _clock,
            BuildOsdStat,
            () => _options.ReportInterval,
            ApplyOptionsAsync,
            _logger
        );
        _pgStats.StateChanged = _statsReporter.ScheduleReport;

        var endpoint = new DataPlaneEndpoint(
            options.Id,
            _shards,
            _maps,
            _clients,
            _clock,
            new DialBackProber(networkConnector, _maps, addressSelector),
            _mapDistributor.RequestMap,
            _logger
        );
        RequestBudget = new ReceiveBudget(options.MaxRequestBytes, options.MaxRequests, Time);
        _listener = CreateListener(options.DataAddress, dataPlane, endpoint);
        if (clusterAddress is not null)
        {
            _clusterListener = CreateListener(clusterAddress.Value, dataPlane, endpoint);
        }

        _boot = new BootManager(
            options,
            store.Identity.OsdUuid,
            store,
            monitors,
            _heartbeats,
            _listener.Address,
            _clusterListener?.Address,
            _logger
        );
        _space = new StoreSpacePolicy(store, _maps, Time, _logger);
        _reservationManager = new ReservationManager(_shards, options.MaxBackfills);
        _services = CreateShardServices(options);
        _shards.Start(options.ShardCount, options.UsesIoUring, (loop, number) =>
            new Shard(_services, number, loop, OnUnhandledException)
        );
    }

    /// <summary>Completes with the reason when the OSD must stop immediately.</summary>
    public Task<string> FatalError => _fatalError.Task;

    /// <summary>The exception that caused <see cref="FatalError"/>, if the cause was a bug.</summary>
    public Exception? FatalException { get; private set; }

    /// <summary>
    /// Completes with the reason when the OSD must restart to catch up, because the monitors have trimmed maps that it
    /// missed.
    /// </summary>
    public Task<string> RestartRequired => _restartRequired.Task;

    public OsdId Id => _options.Id;

    public TimeProvider Time => _clock.Time;

    /// <summary>The effective configuration.</summary>
    public EffectiveConfig Config => _configTracker.Options;

    public TimeSpan OpComplaintTime => _options.OpComplaintTime;

    public Guid Fsid => _options.Fsid;

    /// <summary>
    /// Limits the memory held by client requests, whether they arrived on the data plane or over gRPC.
    /// </summary>
    public ReceiveBudget RequestBudget { get; }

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

    /// <summary>
    /// Returns the reason why a peer's certificate is rejected, or null if it is accepted. Clients are restricted by
    /// their capabilities instead. Monitors connect like clients, to back up the volume catalog.
    /// </summary>
    public string? GetRefusalReason(Credential peer)
    {
        if (peer.Name.Type == EntityType.Client && peer.User is null)
        {
            return null;
        }

        if (_maps.IsEmpty)
        {
            return $"osd.{_options.Id.Value} has no OSD map yet and cannot authenticate {peer.Name}";
        }

        if (peer.User is not null)
        {
            return GetActAsRefusalReason(peer.Name, peer.User.Value);
        }

        if (peer.Name.Type == EntityType.Monitor && _maps.Newest.Monitors.FindMember(peer.Name.Id) is null)
        {
            return $"{peer.Name} is not a monitor in this cluster";
        }

        return CertificateValidator.GetRefusalReason(peer, _maps.Newest);
    }

    /// <summary>Returns the reason why all gRPC calls from this peer are rejected, or null if they are not.</summary>
    public string? GetRpcRefusalReason(Credential peer)
    {
        if (peer.Name.Type == EntityType.Monitor)
        {
            return $"{peer.Name} is not allowed to make this call: only clients and OSDs may use this service";
        }

        return GetRefusalReason(peer) ?? peer.GetRevocationReason(NewestMap);
    }

    /// <summary>
    /// Whether the entity is allowed to make any request to this OSD, according to the newest local map.
    /// </summary>
    public bool HasAnyAccess(Credential entity)
    {
        if (GetRefusalReason(entity) is not null)
        {
            return false;
        }

        return _maps.IsEmpty || !_clients.Get(entity).HasNoAccess(_maps.Newest);
    }

    /// <summary>Whether the entity is allowed to write anything. No other entity has data to send.</summary>
    public bool CanWrite(Credential entity)
    {
        if (!HasAnyAccess(entity))
        {
            return false;
        }

        return _maps.IsEmpty || _clients.Get(entity).GetCaps(_maps.Newest).AllowsAnyObject(Access.Write);
    }

    /// <summary>Returns the reason why a gateway may not act for this user, or null if it may.</summary>
    private string? GetActAsRefusalReason(EntityName gateway, EntityName user)
    {
        string? denial = MonCaps.GetActAsDenial(_maps.Newest, $"{gateway}", $"{user}");
        if (denial is not null)
        {
            return denial;
        }

        bool isKnownClient = user.Type == EntityType.Client && ClientCaps.Exists(_maps.Newest, $"{user}");
        return isKnownClient ? null : $"{user} is not a known client";
    }

    /// <summary>Catches up with the maps, boots, and starts serving. Returns when the OSD is marked up.</summary>
    /// <param name="adminAddress">The address of the OSD's gRPC services.</param>
    /// <exception cref="OsdStartException">This OSD does not exist in the cluster.</exception>
    public async Task StartAsync(HostPort adminAddress, CancellationToken cancellationToken)
    {
        _metricsTask = SuperviseAsync(_metrics.RunAsync(_stopping.Token));

        var loader = new PgLoader(
            _store,
            _fetcher,
            stopping => _statsReporter.VerifyMapHistoryAsync(_storedMap, stopping),
            Time,
            _logger
        );
        (IReadOnlyList<OsdMap> maps, IReadOnlyList<(PgId Pg, OsdMap Map)> stored) = await loader.LoadPgsAndMapsAsync(
            _storedMap,
            cancellationToken
        );

        OsdMap newest = maps[^1];
        ValidateOwnMapEntry(newest);
        _mapStore.Save(newest);
        _maps.Initialize(maps);
        _peers.SetMap(newest);
        foreach ((PgId pg, OsdMap map) in stored)
        {
            _shards.GetShard(pg).Post(new LoadPgWorkItem(pg, map));
        }

        LocalPgMapping mapping = LocalPgMapping.Create(newest, _options.Id, null);
        _shards.PostToAllShards(new InitialMapWorkItem(mapping));
        _logger.Started(
            _options.Id.Value,
            stored.Count,
            newest.Epoch,
            _listener.Address.ToString(),
            adminAddress.ToString()
        );

        _monitors.Subscribe(newest, _mapDistributor, isOsd: true);
        _loops = Task.WhenAll(
            SuperviseAsync(_heartbeats.RunAsync(_stopping.Token)),
            SuperviseAsync(_reports.RunAsync(_stopping.Token)),
            SuperviseAsync(_statsReporter.RunAsync(_stopping.Token)),
            SuperviseAsync(RunTickLoopAsync(_stopping.Token)),
            SuperviseAsync(RotateDiskKeysAsync(_stopping.Token)),
            SuperviseAsync(RunWatchdogAsync(_stopping.Token)),
            SuperviseAsync(AbortOnStoreFailureAsync(_stopping.Token))
        );

        // Peers send work to an OSD as soon as it is up, so it must not boot before its PGs have caught up with the
        // map.
        await Task.WhenAny(_shards.DrainAsync(), _fatalError.Task).WaitAsync(cancellationToken);
        if (!_fatalError.Task.IsCompleted)
        {
            await _boot.BootAsync(_maps, adminAddress, cancellationToken);
        }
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

        _heartbeats.CloseAll();
        _peers.CloseAll();
        await _listener.DisposeAsync();
        if (_clusterListener is not null)
        {
            await _clusterListener.DisposeAsync();
        }

        await _monitors.DisposeAsync();
        await _shards.StopAsync();
        await _store.DisposeAsync();
        _traces.Dispose();
    }

    private ShardServices CreateShardServices(OsdOptions options) =>
        new()
        {
            Whoami = options.Id,
            Store = _store,
            Space = _space,
            PgOptions = options.Pg,
            Maps = _maps,
            Peers = _peers,
            Monitors = _reports,
            Stats = _pgStats,
            Scheduling = options.Scheduling,
            OpComplaintMs = (long)options.OpComplaintTime.TotalMilliseconds,
            RequestBudget = RequestBudget,
            Clients = _clients,
            TraceRatio = options.Traces.Ratio,
            SlowOps = new SlowOpHistory { ThresholdUs = (long)options.OpHistoryThreshold.TotalMicroseconds },
            ReservationManager = _reservationManager,
            Shards = _shards,
            Clock = _clock,
            Logger = _logger,
            FetchHistory = (pg, from) => _ = _mapDistributor.FetchHistoryAsync(pg, from),
            RequestMap = _mapDistributor.RequestMap,
        };

    private MetricsEndpoint CreateMetricsEndpoint(OsdOptions options)
    {
        var pages = new Dictionary<string, Func<CancellationToken, Task<MetricsReply>>>
        {
            ["/metrics"] = _ => Task.FromResult(CollectMetrics()),
        };
        return new MetricsEndpoint(options.AdminAddress.Host, GetAddress, pages, Time, _logger);

        HostPort? GetAddress()
        {
            int defaultPort = MetricsPort + options.Id.Value;
            return MetricsEndpoint.GetConfiguredAddress(
                _configTracker.Options.Config,
                options.AdminAddress,
                defaultPort
            );
        }
    }

    private DataListener CreateListener(HostPort address, DataPlaneOptions dataPlane, DataPlaneEndpoint endpoint)
    {
        var localEndPoint = new IPEndPoint(IPAddress.Parse(address.Host), address.Port);
        return new DataListener(
            dataPlane,
            localEndPoint,
            accept: _ => endpoint,
            getBudget: peer => peer.IsOsd ? null : RequestBudget,
            _logger
        );
    }

    /// <summary>
    /// Applies a new map to everything except the PGs, and stops the OSD if the map no longer admits it.
    /// </summary>
    private void OnMap(LocalPgMapping view)
    {
        _peers.SetMap(view.Map);
        _heartbeats.SetPeers(view.Map, view.PgPeers);
        _listener.CloseUnauthorizedConnections();
        _clusterListener?.CloseUnauthorizedConnections();

        OsdMap map = view.Map;
        if (map.Monitors.Version > _savedMonitorsVersion)
        {
            _savedMonitorsVersion = map.Monitors.Version;
            MonitorAddressFile.Write(_options.DataDirectory, map.Monitors);
        }

        OsdState? self = map.GetOsd(_options.Id);
        if (self is null || self.Uuid != _store.Identity.OsdUuid)
        {
            Abort(
                ErrorCode.OsdNotFound,
                $"osd.{_options.Id.Value} was removed or replaced: "
                    + $"map epoch {map.Epoch} no longer lists it with this store's UUID"
            );
            return;
        }

        string? revocation = _identity.Credential.GetRevocationReason(map);
        if (revocation is not null)
        {
            Abort(ErrorCode.CertificateRejected, revocation);
            return;
        }

        _boot.OnMap(map, self);
    }

    /// <summary>Throws unless the map lists this OSD, and its entry matches the store.</summary>
    private void ValidateOwnMapEntry(OsdMap map)
    {
        int id = _options.Id.Value;
        string? reason = CertificateValidator.GetRefusalReason(EntityName.Osd(id), map);
        if (reason is not null)
        {
            throw new OsdStartException(ErrorCode.OsdNotFound, reason);
        }

        // An attacker could have replaced the LUKS header with a plain store that has the same identity.
        if (map.Encryption.EncryptedOsds.Contains(id) && EncryptedDisks.GetDevices(Config.Config).Length == 0)
        {
            throw new OsdStartException(
                ErrorCode.StoreMismatch,
                $"osd.{id} is encrypted, but its osd_luks_block is not set"
            );
        }

        OsdState self = map.GetOsd(_options.Id)!;
        if (self.Uuid != _store.Identity.OsdUuid)
        {
            throw new OsdStartException(
                ErrorCode.StoreMismatch,
                $"osd.{id} has UUID {self.Uuid} in the cluster map, but the store in {_options.DataDirectory} has UUID "
                    + $"{_store.Identity.OsdUuid}"
            );
        }
    }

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
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), Time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            _shards.PostToAllShards(TickWorkItem.AllPgs);
            _memory.Tick();
            _diskLatency.Tick();
            _schedulingPolicyTuner.Tick();
        }
    }

    /// <summary>
    /// Runs the watchdog in its own loop, so that it cannot be blocked by anything that waits for the store.
    /// </summary>
    private async Task RunWatchdogAsync(CancellationToken stopping)
    {
        var diskTimer = new StallTimer();
        StallTimer[] shardTimers = [.. _shards.All.Select(static _ => new StallTimer())];

        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), Time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            // Transactions deferred by a long loop iteration would otherwise appear to be waiting for the disk.
            _store.Kick();

            int diskSeconds = diskTimer.Check(_store.DurableSequence, _store.HasPending);
            int shardSeconds = CheckShards(shardTimers);
            _stalledSeconds = Math.Max(diskSeconds, shardSeconds);

            double timeoutSeconds = _options.DiskTimeout.TotalSeconds;
            if (diskSeconds >= timeoutSeconds)
            {
                KillProcess(
                    $"the disk containing {_options.DataDirectory} has not completed a write for {diskSeconds} s"
                );
            }
            else if (shardSeconds >= Math.Max(timeoutSeconds, StuckSeconds))
            {
                KillProcess($"a shard has been stuck for {shardSeconds} s");
            }
        }
    }

    /// <summary>Checks the progress of every shard, and returns the longest stall in seconds.</summary>
    private int CheckShards(StallTimer[] shardTimers)
    {
        int longestSeconds = 0;
        foreach ((StallTimer shardTimer, Shard shard) in shardTimers.Zip(_shards.All))
        {
            int seconds = shardTimer.Check(shard.Progress, shard.IsBusy);
            longestSeconds = Math.Max(longestSeconds, seconds);
        }

        return longestSeconds;
    }

    private void KillProcess(string problem) =>
        HungDiskHandler.KillProcess(
            "cairn-osd",
            $"{problem}; exiting so that other OSDs can take over",
            _reportExitReason
        );

    private async Task AbortOnStoreFailureAsync(CancellationToken stopping)
    {
        StoreFailedException failure = await _store.Failed.WaitAsync(stopping);
        Abort(ErrorCode.StoreFailed, $"the store failed: {failure.Message}");
    }

    /// <summary>
    /// Applies the options that can change at run time. Each shard picks them up when it reaches the posted work.
    /// </summary>
    private async Task ApplyOptionsAsync(ulong digest, CancellationToken stopping)
    {
        bool hasChanged = await _configTracker.RefreshAsync(digest, stopping);
        if (!hasChanged)
        {
            return;
        }

        OsdOptions options = OsdOptions.From(_configTracker.Options.Config, _options.Id.Value);
        _options = options;
        DaemonHost.SetMinimumLevel(_configTracker.Options.Config);
        RequestBudget.Resize(options.MaxRequestBytes, options.MaxRequests);

        _services.PgOptions = options.Pg;
        _services.Scheduling = options.Scheduling;
        _services.OpComplaintMs = (long)options.OpComplaintTime.TotalMilliseconds;
        _services.SlowOps.ThresholdUs = (long)options.OpHistoryThreshold.TotalMicroseconds;
        _services.TraceRatio = options.Traces.Ratio;

        _traces.SetEndpoint(options.Traces.Endpoint);
        _reservationManager.SetMaxBackfills(options.MaxBackfills);
        _shards.PostToAllShards(new CallbackWorkItem(static shard => shard.ApplyOptions()));
    }

    private OsdStat BuildOsdStat()
    {
        string? shortage = RequestBudget.GetStarvationWarning(ShortageThresholdMs);
        if (shortage is not null)
        {
            _rejectionLog.Record(shortage);
        }

        StoreUsage usage = _space.Usage;
        var stat = new OsdStat
        {
            Osd = _options.Id.Value,
            UpFrom = _maps.Newest.GetOsd(_options.Id)?.UpFrom.Value ?? 0,
            CapacityBytes = (ulong)usage.TotalBytes,
            UsedBytes = (ulong)usage.UsedBytes,
            AvailableBytes = (ulong)Math.Max(0, usage.TotalBytes - usage.UsedBytes),
            StoredBytes = (ulong)usage.DataBytes,
            Full = _space.IsFull,
            Pgs = (uint)_shards.All.Sum(static s => s.Stats.Pgs),
            ReadErrors = (ulong)_shards.All.Sum(static s => s.Stats.ReadErrors),
            SlowOps = (uint)_shards.All.Sum(static s => s.Stats.SlowOps),
            OldestOpMs = (ulong)_shards.All.Max(static s => s.Stats.OldestOpMs),
            SlowestHeartbeatMs = (ulong)_heartbeats.GetAndResetMaxResponseMs(),
            ScrubIntervalMs = (ulong)_options.Pg.ScrubTimeOptions.IntervalMs,
            DeepScrubIntervalMs = (ulong)_options.Pg.ScrubTimeOptions.DeepIntervalMs,
            Version = ReleaseVersion.Text,
            FeatureLevel = FeatureLevel.Latest,
            RejectionReasons = { _rejectionLog.Reasons },
            CertificateExpiryUnixMs = _identity.ExpiresUnixMs,
            CaExpiryUnixMs = _identity.CaExpiresUnixMs,
            OrphanedPgs = (uint)_shards.All.Sum(static s => s.Stats.Orphans),
            MetricsAddress = _metrics.Address,
            MetricsProblem = _metrics.Problem,
            Host = Environment.MachineName,
            Disk = _disk,
        };

        int stalledSeconds = _stalledSeconds;
        if (stalledSeconds >= ReportedStallSeconds)
        {
            // A shard that is stuck cannot count its operations, so the stall is reported as at least one slow
            // operation.
            stat.SlowOps = Math.Max(stat.SlowOps, 1);
            stat.OldestOpMs = Math.Max(stat.OldestOpMs, (ulong)stalledSeconds * 1000);
        }

        _diskLatency.PopulateOsdStat(stat);
        stat.DiskIo = _shards.DiskIo;
        stat.SlowPeers.AddRange(_heartbeats.ListSlowPeers());
        stat.HeartbeatPeers.AddRange(_heartbeats.Peers.Select(static osd => osd.Value));
        return stat;
    }

    private MetricsReply CollectMetrics()
    {
        string name = $"osd.{_options.Id.Value}";
        StoreUsage usage = _space.Usage;
        ShardStats[] shardStats = [.. _shards.All.Select(static shard => shard.Stats)];
        OpCounters[] opCounters = [.. _shards.All.Select(static shard => shard.OpCounters)];

        MetricPage page = new OsdMetrics(name).BuildPage(usage, shardStats, opCounters, _pgStats.Recovered);
        ProcessMetrics.AddTo(page, name);
        return MetricsReply.FromPages(page);
    }

    /// <summary>Stops the OSD because of an exception. Any exception that the store did not cause is a bug.</summary>
    private void OnUnhandledException(Exception e)
    {
        if (e is StoreFailedException)
        {
            Abort(ErrorCode.StoreFailed, $"the store failed: {e.Message}");
            return;
        }

        if (e is StoreFullException or FileNotFoundException)
        {
            // Writes stop long before the store is full, so the likely cause is corrupt data, which keeps its segments
            // from being cleaned.
            Abort(
                ErrorCode.StoreFailed,
                $"{e.Message.TrimEnd('.')}; run 'cairn-osd store fsck', and replace the OSD if it finds errors"
            );
            return;
        }

        _logger.FatalError(e.Message, e);
        FatalException ??= e;
        _fatalError.TrySetResult(ErrorCode.Internal.Format(e.Message));
    }

    /// <summary>Stops the OSD for a known reason. Only the first reason is kept and logged.</summary>
    private void Abort(ErrorCode code, string reason)
    {
        bool isFirstError = _fatalError.TrySetResult(code.Format(reason));
        if (isFirstError)
        {
            _logger.FatalError(reason, null);
        }
    }

    /// <summary>Waits for a background loop, and stops the OSD if the loop fails. It never throws.</summary>
    private async Task SuperviseAsync(Task loop)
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
            OnUnhandledException(e);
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

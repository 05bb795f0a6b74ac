using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Certificates;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.Volumes;
using Cairn.Monitor.Workers;
using Cairn.Security;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>The components of a running monitor and the loops that drive them.</summary>
internal sealed class MonitorDaemon(
    MonitorSettings settings,
    MonitorSettingsProvider settingsProvider,
    EntityIdentity identity,
    StateFeed feed,
    MonitorMembership members,
    CertificateIssuer issuer,
    EventFeed events,
    LeaderState leaderState,
    GrpcClientLimiter clientLimiter,
    WorkerSettings workerSettings,
    DaemonHost host,
    CrashReporter crashes,
    TimeProvider time,
    IHostApplicationLifetime lifetime,
    ILoggerFactory logs
) : IHostedService, IAsyncDisposable
{
    private readonly ILogger _logger = logs.CreateLogger("Cairn.Monitor");
    private readonly CancellationTokenSource _stop = new();
    private RaftNode? _node;
    private LeaderGateway? _gateway;
    private LeaderTracker? _leaders;
    private ClusterClock? _clock;
    private WorkerSupervisor? _workers;
    private MonitorMetricsHandler? _metricsHandler;

    /// <summary>Whether Raft has been started. Until then, applied entries are being replayed from the log.</summary>
    private volatile bool _isRaftStarted;

    private volatile bool _hasApplyFailed;
    private Func<CancellationToken, Task>[] _backgroundTasks = [];
    private Task[] _runningTasks = [];

    public MonitorRpcService Rpc { get; private set; } = null!;

    public RpcAuthorizer Authorizer { get; private set; } = null!;

    /// <inheritdoc cref="RaftNode.HasDiverged"/>
    public bool HasDiverged => _node is { HasDiverged: true };

    /// <summary>Recovers the state from the snapshot and log, and creates the components.</summary>
    public async Task InitializeAsync(CancellationToken cancellationToken)
    {
        MonitorDiskWatchdog.CheckDisk(settings);

        // The clock must exist before the log is replayed, because OnApplied notifies it of each entry.
        ClusterClock clock = new(feed, time);
        _clock = clock;
        RaftNode node = await CreateRaftNodeAsync(cancellationToken);
        _node = node;

        CreateComponents(node, clock);
    }

    /// <summary>
    /// Creates the components in the order of their dependencies, and sets <see cref="Rpc"/> and the background tasks.
    /// </summary>
    private void CreateComponents(RaftNode node, ClusterClock clock)
    {
        CoreComponents core = CreateCoreComponents(node, clock);
        LeaderComponents leaderWork = CreateLeaderComponents(core);
        ObserverComponents observers = CreateObserverComponents(core);
        ReportingComponents reporting = CreateReportingComponents(core, leaderWork, observers);

        _workers = new WorkerSupervisor(node, core.Proposer, feed, workerSettings, identity, time, _logger);
        LeaderProbe probe = new(core.Gateway, observers.Monitors, feed);
        Authorizer = new RpcAuthorizer(feed, members, core.Gateway, probe, leaderWork.Volumes);
        Rpc = CreateRpcService(core, leaderWork, observers, reporting, probe);
        _backgroundTasks = CreateBackgroundTasks(core, leaderWork, observers, reporting);
    }

    private CoreComponents CreateCoreComponents(RaftNode node, ClusterClock clock)
    {
        LeaderGateway gateway = new(node, identity, settings, members, time);
        _gateway = gateway;
        FeatureLevelNegotiator featureLevels = new(node, gateway, members, settings, feed, time);
        MapHistoryGuard historyGuard = new(node, feed, identity, settingsProvider, time, _logger);
        Proposer proposer = CreateProposer(node, featureLevels, historyGuard, clock);
        ClusterBootstrapGuard bootstrap = new(gateway, members, settings, feed, _logger);
        gateway.Advice = () => bootstrap.Advice;
        VoterTracker voters = new(node, gateway, settings, time);
        return new CoreComponents(node, voters, clock, gateway, featureLevels, historyGuard, proposer, bootstrap);
    }

    /// <summary>
    /// Creates the components that do the leader's work. The volume directory task pauses while the monitors have lost
    /// map history that the OSDs still have.
    /// </summary>
    private LeaderComponents CreateLeaderComponents(CoreComponents core)
    {
        VolumeDirectoryTask directories = new(
            core.Node,
            core.Proposer,
            feed,
            CreateClient,
            () => core.HistoryGuard.LostHistory is not null,
            time
        );
        VolumeRpcHandler volumes = new(core.Node, core.Proposer, feed, directories, time);
        OperationRpcHandler operations = new(core.Node, core.Proposer, feed, time);
        LeaderTaskRunner leaderTasks = new(
            core.Node,
            core.Proposer,
            feed,
            leaderState,
            core.FeatureLevels,
            core.Bootstrap,
            volumes,
            operations,
            new OsdOperationRunner(operations, identity, time),
            settingsProvider,
            core.Clock,
            _logger
        );

        // A new leader reports no status until its tasks have started, so they are woken as soon as the leader changes.
        core.Node.Cluster.LeaderChanged += (_, _) => leaderTasks.Wake();

        AutoOutTask autoOut = new(core.Node, core.Proposer, feed, leaderState, settingsProvider, core.Clock, _logger);
        SlowDiskTask slowDisks = new(
            core.Node,
            core.Proposer,
            feed,
            leaderState,
            settingsProvider,
            core.Clock,
            _logger
        );
        BalancerTask balancer = new(core.Node, core.Proposer, feed, leaderState, settingsProvider, time, _logger);
        AutoscalerTask autoscaler = new(core.Node, core.Proposer, feed, leaderState, settingsProvider, time, _logger);
        return new LeaderComponents(
            directories,
            volumes,
            operations,
            leaderTasks,
            autoOut,
            slowDisks,
            balancer,
            autoscaler
        );
    }

    /// <summary>
    /// Creates the components that observe the monitors and report on them, and the task that admits new ones.
    /// </summary>
    private ObserverComponents CreateObserverComponents(CoreComponents core)
    {
        LeaderTracker leaders = new(core.Node, events, time, _logger);
        _leaders = leaders;
        MonitorDiskWatchdog disk = new(settings, ReportExitAsync, time);

        // The metrics endpoint and its handler depend on each other through the statistics collector. The endpoint
        // therefore gets a function that returns the handler, which is created later, before any request is served.
        MetricsEndpoint metrics = CreateMetricsEndpoint(() => _metricsHandler!);
        MonitorStatCollector statCollector = new(settings, identity, disk, metrics, clientLimiter.RejectionLog, issuer);
        QuorumLossRecorder quorumLoss = new(core.Node, core.Proposer, core.Gateway, members, feed, core.Clock);
        MonStatRpcHandler monitors = new(
            core.Node,
            core.Voters,
            feed,
            settings,
            members,
            leaders,
            quorumLoss,
            core.Clock,
            statCollector,
            core.HistoryGuard,
            identity
        );
        ClockSkewTracker clocks = new(core.Node, core.Gateway, members, time);
        MonitorStatPoller statPoller = new(core.Node, core.Gateway, members, settingsProvider, statCollector, time);
        ExitReportRegistry exitReports = new(feed, members, time);
        HealthHistory history = new();
        MonitorJoinTask joins = new(
            core.Node,
            core.Voters,
            core.Proposer,
            members,
            core.Gateway,
            feed,
            settings,
            time,
            _logger
        );
        return new ObserverComponents(
            leaders,
            quorumLoss,
            disk,
            metrics,
            statCollector,
            monitors,
            clocks,
            statPoller,
            exitReports,
            history,
            joins
        );
    }

    private ReportingComponents CreateReportingComponents(
        CoreComponents core,
        LeaderComponents leaderWork,
        ObserverComponents observers
    )
    {
        HealthReportBuilder health = CreateHealthReportBuilder(core, leaderWork, observers);
        StatusRpcHandler status = new(
            core.Node,
            feed,
            leaderState,
            settingsProvider,
            observers.Monitors,
            health,
            leaderWork.Volumes
        );
        _metricsHandler = new MonitorMetricsHandler(
            core.Node,
            feed,
            leaderState,
            settingsProvider,
            health,
            status,
            observers.StatCollector,
            core.Gateway,
            members,
            time
        );
        SafetyRpcHandler safety = new(
            status,
            observers.Monitors,
            observers.StatPoller,
            feed,
            leaderState,
            settingsProvider
        );
        CrashRpcHandler crashRpcHandler = new(core.Node, core.Proposer, core.Gateway, feed, time);
        HealthRecorder recorder = new(core.Proposer, feed, core.Clock);
        HealthWatcher healthWatcher = new(
            core.Node,
            events,
            status,
            core.Gateway,
            observers.History,
            observers.ExitReports,
            recorder,
            time,
            _logger
        );
        MuteExpiryTask mutes = new(core.Node, core.Proposer, feed, leaderState, status, time, _logger);
        return new ReportingComponents(status, safety, crashRpcHandler, healthWatcher, mutes);
    }

    private HealthReportBuilder CreateHealthReportBuilder(
        CoreComponents core,
        LeaderComponents leaderWork,
        ObserverComponents observers
    )
    {
        return new HealthReportBuilder(
            core.Voters,
            leaderState,
            core.HistoryGuard,
            settingsProvider,
            members,
            core.FeatureLevels,
            observers.Joins,
            observers.StatPoller,
            observers.Clocks,
            observers.ExitReports,
            observers.History,
            leaderWork.Volumes,
            leaderWork.Operations,
            leaderWork.AutoOut,
            leaderWork.SlowDisks,
            time
        );
    }

    /// <summary>Creates the gRPC service, which passes each call to one of the handlers.</summary>
    private MonitorRpcService CreateRpcService(
        CoreComponents core,
        LeaderComponents leaderWork,
        ObserverComponents observers,
        ReportingComponents reporting,
        LeaderProbe probe
    )
    {
        MembershipRpcHandler membershipRpcHandler = new(
            core.Node,
            core.Voters,
            core.Proposer,
            core.Gateway,
            members,
            settings,
            time
        );
        CommandRpcHandler commands = new(
            core.Proposer,
            feed,
            settingsProvider,
            reporting.Status,
            reporting.Safety,
            membershipRpcHandler,
            leaderWork.Volumes,
            leaderWork.Operations,
            identity,
            _logger
        );
        return new MonitorRpcService(
            Authorizer,
            core.Gateway,
            probe,
            commands,
            new OsdRpcHandler(
                core.Proposer,
                feed,
                leaderState,
                core.HistoryGuard,
                leaderWork.LeaderTasks,
                settings,
                time
            ),
            new MapRpcHandler(feed, settings),
            reporting.Status,
            observers.Monitors,
            reporting.Safety,
            observers.ExitReports,
            new ServiceRpcHandler(core.Proposer, feed, leaderState, reporting.Status),
            reporting.CrashRpcHandler,
            membershipRpcHandler,
            new VersionRpcHandler(members, core.Gateway, settings, feed),
            new BackupRpcHandler(core.Node, feed, time),
            new SecretRpcHandler(core.Node, feed),
            feed,
            events,
            observers.Leaders,
            lifetime
        );
    }

    private Func<CancellationToken, Task>[] CreateBackgroundTasks(
        CoreComponents core,
        LeaderComponents leaderWork,
        ObserverComponents observers,
        ReportingComponents reporting
    )
    {
        return
        [
            observers.Disk.RunAsync,
            core.Node.WatchForLogFailureAsync,
            core.Node.CloseLeaderConnectionsAsync,
            new RaftMembershipUpdater(core.Node, members, feed, time, _logger).RunAsync,
            new NewMonitorGuard(core.Node, core.Gateway, members, core.Bootstrap, settings, time, _logger).RunAsync,
            core.Voters.RunAsync,
            core.Bootstrap.RunAsync,
            new MembershipProber(
                core.Node,
                members,
                core.Gateway,
                settings,
                time,
                _logger,
                ExitWithoutRestart
            ).RunAsync,
            observers.Joins.RunAsync,
            new DivergentLogHandler(core.Node, feed, core.Gateway, observers.Leaders, settings, time, _logger).RunAsync,
            core.FeatureLevels.RunAsync,
            observers.Clocks.RunAsync,
            observers.QuorumLoss.SampleAsync,
            observers.QuorumLoss.RecordAsync,
            core.Proposer.RunAsync,
            leaderWork.LeaderTasks.RunAsync,
            _workers!.RunAsync,
            leaderWork.AutoOut.RunAsync,
            leaderWork.SlowDisks.RunAsync,
            leaderWork.Balancer.RunAsync,
            leaderWork.Autoscaler.RunAsync,
            observers.StatPoller.RunAsync,
            reporting.HealthWatcher.RunAsync,
            reporting.Mutes.RunAsync,
            observers.Metrics.RunAsync,
            leaderWork.Directories.RunAsync,
            new StripeCleanupTask(
                core.Node,
                CreateClient,
                () => settingsProvider.Options.Config,
                time,
                _logger
            ).RunAsync,
            new CertificateRenewer(identity, issuer.RenewOwnCertificateAsync, _logger).RunAsync,
            TrackRevocationsAsync,
            issuer.WatchCaKeyAsync,
            stop => crashes.SendAsync(reporting.CrashRpcHandler.SendToLeaderAsync, stop),
        ];
    }

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        _isRaftStarted = true;
        await _node!.StartAsync(cancellationToken);
        _runningTasks = [.. _backgroundTasks.Select(RunBackgroundTaskAsync)];
        lifetime.ApplicationStarted.Register(LogStarted);
    }

    public async Task StopAsync(CancellationToken cancellationToken)
    {
        MonitorLog.Stopping(_logger);
        await _stop.CancelAsync();
        await Task.WhenAll(_runningTasks);
    }

    public async ValueTask DisposeAsync()
    {
        if (_node is not null)
        {
            await _node.DisposeAsync();
        }

        _gateway?.Dispose();
        _leaders?.Dispose();
        _stop.Dispose();
    }

    private void LogStarted()
    {
        string address = settings.Self.Address.ToString();
        string epoch = feed.State.Epoch.ToString();
        MonitorLog.Started(_logger, settings.Name, settings.Fsid, address, settings.Members.Count, epoch);
    }

    private CairnClient CreateClient()
    {
        CairnClientOptions options = CairnClientOptions.ForMonitor(
            settingsProvider.Config,
            identity,
            settings.Self.Address
        );
        return new CairnClient(options with { LoggerFactory = logs });
    }

    /// <summary>
    /// Creates the state machine and the Raft node, which restores the last snapshot and replays the log.
    /// </summary>
    private Task<RaftNode> CreateRaftNodeAsync(CancellationToken cancellationToken)
    {
        string snapshotPath = MonitorStateMachine.GetSnapshotDirectory(settings.DataDirectory);
        DirectoryInfo snapshots = Directory.CreateDirectory(snapshotPath);
        MonitorStateMachine machine = new(snapshots, OnApplied, OnApplyFailed)
        {
            SupportedFeatureLevel = settings.SupportedFeatureLevel,
        };

        RaftSettings raftSettings = new(
            settings.Self,
            settings.DataDirectory,
            settings.Members,
            settings.ElectionTimeoutMs,
            IsNew: MonitorDirectory.IsNewMonitor(settings.DataDirectory)
        )
        {
            Relocate = settings.Relocation.Apply,
            IsPeer = peer => peer.Name.Type == EntityType.Monitor && members.GetRejectionReason(peer) is null,
        };
        return RaftNode.CreateAsync(raftSettings, identity, machine, logs, cancellationToken);
    }

    /// <summary>Creates the proposer, which refuses changes while the monitors' map history is incomplete.</summary>
    private Proposer CreateProposer(
        RaftNode node,
        FeatureLevelNegotiator featureLevels,
        MapHistoryGuard historyGuard,
        ClusterClock clock
    )
    {
        return new Proposer(
            node.Cluster,
            getLeaderTerm: () => node.LeaderTerm,
            feed,
            limits: () => settingsProvider.Current.Limits,
            featureLevel: () => featureLevels.NegotiatedLevel,
            timeout: settings.ClientTimeout,
            clock,
            _logger
        )
        {
            GetRefusalReasonAsync = historyGuard.GetRefusalReasonAsync,
            ResolvesRefusal = historyGuard.IsHistoryLossAcceptedBy,
            WaitForStableMembershipAsync = node.WaitForStableMembershipAsync,
            Name = identity.Name.ToString(),
        };
    }

    /// <summary>Creates the HTTP endpoint for Prometheus metrics and service discovery.</summary>
    /// <param name="getHandler">
    /// Returns the handler. It is called on each request, because the handler depends on the endpoint and is created
    /// later.
    /// </param>
    private MetricsEndpoint CreateMetricsEndpoint(Func<MonitorMetricsHandler> getHandler)
    {
        Dictionary<string, Func<CancellationToken, Task<MetricsReply>>> routes = new()
        {
            ["/metrics"] = _ => Task.FromResult(getHandler().Collect()),
            ["/sd"] = stop => getHandler().ListScrapeTargetsAsync(stop),
        };
        HostPort self = settings.Self.Address;
        return new MetricsEndpoint(
            self.Host,
            () =>
                MetricsEndpoint.GetConfiguredAddress(settingsProvider.Options.Config, self, MonitorMetricsHandler.Port),
            routes,
            time,
            _logger
        );
    }

    /// <summary>
    /// Keeps this monitor's own connections consistent with the revocations and CAs in the latest map.
    /// </summary>
    private async Task TrackRevocationsAsync(CancellationToken stop)
    {
        Epoch nextEpoch = new(1);
        while (true)
        {
            MonitorState state = await feed.WaitForEpochAsync(nextEpoch, stop);
            OsdMap map = state.Map!;
            identity.ApplyMap(map);
            await _node!.DisconnectRevokedPeersAsync(map);
            nextEpoch = map.Epoch.Next;
        }
    }

    /// <summary>Runs one of the background tasks, and stops the monitor if the task fails.</summary>
    private async Task RunBackgroundTaskAsync(Func<CancellationToken, Task> loop)
    {
        try
        {
            await loop(_stop.Token);
        }
        catch (OperationCanceledException) when (_stop.IsCancellationRequested)
        {
            return;
        }
        catch (Exception e)
        {
            // After an entry could not be applied, other failures only follow from that one, and are not logged.
            if (!_hasApplyFailed)
            {
                RecordTaskFailure(e);
            }

            await ReportExitAsync(e.Message);
            StopWithExitCode(DaemonExitCode.Failed);
        }
    }

    /// <summary>Logs the failure of a background task, and writes a crash report.</summary>
    private void RecordTaskFailure(Exception error)
    {
        MonitorLog.BackgroundTaskFailed(_logger, error);

        // After an IOException the disk is at fault, and writing a crash report to it could block.
        if (error is not IOException)
        {
            crashes.Write(error);
        }
    }

    /// <summary>Publishes the state and the events that a committed log entry has produced.</summary>
    private void OnApplied(AppliedEntry applied)
    {
        // The feed still has the state from before this entry. If that has no map, the entry creates the cluster, which
        // is not an upgrade. _isRaftStarted is false while old entries are replayed at startup.
        uint previousLevel = Math.Max(feed.State.ActiveFeatureLevel, FeatureLevel.Oldest);
        bool isUpgrade = feed.State.Map is not null && applied.State.ActiveFeatureLevel > previousLevel;
        if (_isRaftStarted && isUpgrade)
        {
            MonitorLog.FeatureLevelRaised(_logger, applied.State.ActiveFeatureLevel);
        }

        feed.Publish(applied.State);
        _workers?.Wake();

        // The cluster clock takes the entry's time immediately, because it would lag if it did so later.
        _clock?.OnEntryApplied();

        foreach (StateEvent stateEvent in applied.Events)
        {
            // The events of entries that are replayed at startup are not logged again.
            if (_isRaftStarted)
            {
                MonitorLog.ClusterEvent(_logger, stateEvent.Message);
            }

            events.Publish(ToClusterEvent(stateEvent));
        }
    }

    private static ClusterEvent ToClusterEvent(StateEvent stateEvent) =>
        new()
        {
            UnixMs = stateEvent.UnixMs,
            Kind = (EventKind)stateEvent.Kind,
            Severity = stateEvent.Severity,
            Message = stateEvent.Message,
            Epoch = stateEvent.Epoch.Value,
            Osd = stateEvent.Osd.Value,
        };

    /// <summary>Stops the monitor because it cannot apply a committed entry.</summary>
    private void OnApplyFailed(Exception exception)
    {
        _hasApplyFailed = true; // Further failures follow from this one, and are not logged.
        _ = ReportExitAsync(exception.Message); // The report is sent while the monitor stops.

        if (exception is UnsupportedFeatureLevelException)
        {
            // During startup, the exception reaches DaemonHost, which reports it and sets the exit code.
            if (_isRaftStarted)
            {
                ExitWithoutRestart(ErrorCodeMapper.FromException(exception), exception.Message);
            }

            return;
        }

        MonitorLog.EntryApplyFailed(_logger, exception);
        crashes.Write(exception);
        StopWithExitCode(DaemonExitCode.Failed);
    }

    /// <summary>Reports this monitor's exit reason to the other monitors.</summary>
    private Task ReportExitAsync(string reason) =>
        ExitReasonReporter.ReportAsync(members.KnownPeers.Select(static m => m.Address), identity, reason);

    /// <summary>Stops the monitor permanently. An administrator must intervene before it can run again.</summary>
    private void ExitWithoutRestart(ErrorCode code, string reason)
    {
        MonitorLog.ExitingWithoutRestart(_logger, code.Format(reason));
        StopWithExitCode(DaemonExitCode.NoRestart);
    }

    /// <summary>Stops the monitor. If several failures call this, the first one determines the exit code.</summary>
    private void StopWithExitCode(int exitCode)
    {
        host.SetExitCode(exitCode);

        // Stopping the host while it starts would end the process with an exception and another exit code. If the host
        // has already started, the callback runs immediately.
        lifetime.ApplicationStarted.Register(lifetime.StopApplication);
    }

    /// <summary>The components that route requests to the leader and commit its changes.</summary>
    private sealed record CoreComponents(
        RaftNode Node,
        VoterTracker Voters,
        ClusterClock Clock,
        LeaderGateway Gateway,
        FeatureLevelNegotiator FeatureLevels,
        MapHistoryGuard HistoryGuard,
        Proposer Proposer,
        ClusterBootstrapGuard Bootstrap
    );

    /// <summary>The components that do the leader's background work.</summary>
    private sealed record LeaderComponents(
        VolumeDirectoryTask Directories,
        VolumeRpcHandler Volumes,
        OperationRpcHandler Operations,
        LeaderTaskRunner LeaderTasks,
        AutoOutTask AutoOut,
        SlowDiskTask SlowDisks,
        BalancerTask Balancer,
        AutoscalerTask Autoscaler
    );

    /// <summary>The components that observe the monitors and the cluster.</summary>
    private sealed record ObserverComponents(
        LeaderTracker Leaders,
        QuorumLossRecorder QuorumLoss,
        MonitorDiskWatchdog Disk,
        MetricsEndpoint Metrics,
        MonitorStatCollector StatCollector,
        MonStatRpcHandler Monitors,
        ClockSkewTracker Clocks,
        MonitorStatPoller StatPoller,
        ExitReportRegistry ExitReports,
        HealthHistory History,
        MonitorJoinTask Joins
    );

    /// <summary>The components that report status, health and crashes.</summary>
    private sealed record ReportingComponents(
        StatusRpcHandler Status,
        SafetyRpcHandler Safety,
        CrashRpcHandler CrashRpcHandler,
        HealthWatcher HealthWatcher,
        MuteExpiryTask Mutes
    );
}

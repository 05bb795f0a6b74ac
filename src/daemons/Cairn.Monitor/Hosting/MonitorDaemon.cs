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

    /// <summary>Whether Raft has been started. Until then, applied entries are being replayed from the log.</summary>
    private volatile bool _isRaftStarted;

    private volatile bool _hasApplyFailed;
    private Func<CancellationToken, Task>[] _backgroundTasks = [];
    private Task[] _runningTasks = [];

    public MonitorRpcService Rpc { get; private set; } = null!;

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
        // These components route requests to the leader and commit its changes.
        LeaderGateway gateway = new(node, identity, settings, members, time);
        _gateway = gateway;
        FeatureLevelNegotiator featureLevels = new(node, gateway, members, settings, feed, time);
        MapHistoryGuard historyGuard = new(node, feed, identity, settingsProvider, time, _logger);
        Proposer proposer = CreateProposer(node, featureLevels, historyGuard, clock);
        ClusterBootstrapGuard bootstrap = new(gateway, members, settings, feed, _logger);
        gateway.Advice = () => bootstrap.Advice;

        // These components do the leader's background work.
        VolumeDirectoryTask directories = new(
            node,
            proposer,
            feed,
            CreateClient,
            () => historyGuard.LostHistory is not null,
            time
        );
        VolumeRpcHandler volumes = new(node, proposer, feed, directories, time);
        OperationRunner operations = new(leaderState, identity, time);
        LeaderTaskRunner leaderTasks = new(
            node,
            proposer,
            feed,
            leaderState,
            featureLevels,
            bootstrap,
            volumes,
            operations,
            settingsProvider,
            clock,
            _logger
        );

        // A new leader reports no status until it has started its tasks.
        node.Cluster.LeaderChanged += (_, _) => leaderTasks.Wake();

        BalancerTask balancer = new(node, proposer, feed, leaderState, settingsProvider, time, _logger);
        AutoscalerTask autoscaler = new(node, proposer, feed, leaderState, settingsProvider, time, _logger);

        // These components observe the monitors and the cluster, and report status, health and metrics.
        LeaderTracker leaders = new(node, events, time, _logger);
        _leaders = leaders;
        MonitorDiskWatchdog disk = new(settings, ReportExitAsync, time);

        // The metrics endpoint and its handler depend on each other through the statistics collector. The endpoint
        // therefore gets a function that returns the handler, which is assigned below before any request is served.
        MonitorMetricsHandler? metricsHandler = null;
        MetricsEndpoint metrics = CreateMetricsEndpoint(() => metricsHandler!);
        MonitorStatCollector statCollector = new(settings, identity, disk, metrics, clientLimiter.RejectionLog, issuer);
        MonStatRpcHandler monitors = new(
            node,
            feed,
            settings,
            members,
            leaders,
            clock,
            statCollector,
            historyGuard,
            identity
        );
        ClockSkewTracker clocks = new(node, gateway, members, time);
        MonitorStatPoller statPoller = new(node, gateway, members, settingsProvider, statCollector, time);
        ExitReportRegistry exitReports = new(feed, members, time);
        ServiceProblemRegistry serviceProblems = new(time);
        HealthHistory history = new();
        MonitorJoinTask joins = new(node, proposer, members, gateway, feed, settings, time, _logger);
        HealthReportBuilder health = new(
            node,
            leaderState,
            historyGuard,
            settingsProvider,
            members,
            featureLevels,
            joins,
            statPoller,
            clocks,
            exitReports,
            serviceProblems,
            history,
            volumes,
            operations,
            time
        );
        StatusRpcHandler status = new(node, feed, leaderState, settingsProvider, monitors, health, volumes);
        metricsHandler = new MonitorMetricsHandler(
            node,
            feed,
            leaderState,
            settingsProvider,
            health,
            status,
            statCollector,
            gateway,
            members,
            time
        );
        SafetyRpcHandler safety = new(status, monitors, statPoller, feed, leaderState, operations, settingsProvider);
        CrashRpcHandler crashRpcHandler = new(node, proposer, gateway, time);
        HealthRecorder recorder = new(proposer, feed, clock);
        HealthWatcher healthWatcher = new(node, events, status, gateway, history, exitReports, recorder, time, _logger);
        MuteExpiryTask mutes = new(node, proposer, feed, leaderState, status, time, _logger);

        // The gRPC service passes each call to one of the handlers.
        MembershipRpcHandler membershipRpcHandler = new(node, proposer, gateway, members, settings, time);
        CommandRpcHandler commands = new(
            proposer,
            feed,
            settingsProvider,
            status,
            safety,
            membershipRpcHandler,
            volumes,
            identity,
            _logger
        );
        Rpc = new MonitorRpcService(
            gateway,
            commands,
            new OsdRpcHandler(proposer, feed, leaderState, historyGuard, leaderTasks, settings, time),
            new MapRpcHandler(feed, settings),
            status,
            monitors,
            safety,
            exitReports,
            serviceProblems,
            crashRpcHandler,
            membershipRpcHandler,
            new VersionRpcHandler(members, gateway, settings, feed),
            new BackupRpcHandler(node, feed, time),
            new SecretRpcHandler(node, feed),
            volumes,
            feed,
            events,
            leaders,
            lifetime
        );

        _backgroundTasks =
        [
            disk.RunAsync,
            node.WatchForLogFailureAsync,
            node.CloseLeaderConnectionsAsync,
            new RaftMembershipUpdater(node, members, feed, time, _logger).RunAsync,
            new NewMonitorGuard(node, gateway, members, bootstrap, settings, time, _logger).RunAsync,
            bootstrap.RunAsync,
            new MembershipProber(node, members, gateway, settings, time, _logger, ExitWithoutRestart).RunAsync,
            joins.RunAsync,
            new DivergentLogHandler(node, feed, gateway, leaders, settings, time, _logger).RunAsync,
            featureLevels.RunAsync,
            clocks.RunAsync,
            proposer.RunAsync,
            leaderTasks.RunAsync,
            balancer.RunAsync,
            autoscaler.RunAsync,
            statPoller.RunAsync,
            healthWatcher.RunAsync,
            mutes.RunAsync,
            metrics.RunAsync,
            directories.RunAsync,
            new StripeCleanupTask(node, CreateClient, () => settingsProvider.Options.Config, time, _logger).RunAsync,
            new CertificateRenewer(identity, issuer.RenewOwnCertificateAsync, _logger).RunAsync,
            TrackRevocationsAsync,
            issuer.WatchCaKeyAsync,
            stop => crashes.SendAsync(crashRpcHandler.SendToLeaderAsync, stop),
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
            StopWithExitCode(MonitorExitCode.Failed);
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
        // The feed still has the state from before this entry.
        uint previousLevel = Math.Max(feed.State.ActiveFeatureLevel, FeatureLevel.Oldest);
        if (_isRaftStarted && applied.State.ActiveFeatureLevel > previousLevel)
        {
            MonitorLog.FeatureLevelRaised(_logger, applied.State.ActiveFeatureLevel);
        }

        feed.Publish(applied.State);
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
            // During startup, the exception reaches MonitorCommandLine, which reports it and sets the exit code.
            if (_isRaftStarted)
            {
                ExitWithoutRestart(ErrorCodeMapper.FromException(exception), exception.Message);
            }

            return;
        }

        MonitorLog.EntryApplyFailed(_logger, exception);
        crashes.Write(exception);
        StopWithExitCode(MonitorExitCode.Failed);
    }

    /// <summary>Reports this monitor's exit reason to the other monitors.</summary>
    private Task ReportExitAsync(string reason) =>
        ExitReasonReporter.ReportAsync(members.KnownPeers.Select(static m => m.Address), identity, reason);

    /// <summary>Stops the monitor permanently. An administrator must intervene before it can run again.</summary>
    private void ExitWithoutRestart(ErrorCode code, string reason)
    {
        MonitorLog.ExitingWithoutRestart(_logger, code.Format(reason));
        StopWithExitCode(MonitorExitCode.NoRestart);
    }

    /// <summary>Stops the monitor. If several failures call this, the first one determines the exit code.</summary>
    private void StopWithExitCode(int exitCode)
    {
        if (Environment.ExitCode == 0)
        {
            Environment.ExitCode = exitCode;
        }

        // Stopping the host while it starts would end the process with an exception and another exit code. If the host
        // has already started, the callback runs immediately.
        lifetime.ApplicationStarted.Register(lifetime.StopApplication);
    }
}

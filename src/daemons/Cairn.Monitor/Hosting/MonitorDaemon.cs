using Cairn.Client;
using Cairn.Common;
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
    private volatile bool _started;
    private volatile bool _hasFailed;
    private Task[] _loops = [];
    private Func<CancellationToken, Task>[] _work = [];

    public MonitorRpcService Rpc { get; private set; } = null!;

    /// <inheritdoc cref="RaftNode.HasDiverged"/>
    public bool HasDiverged => _node is { HasDiverged: true };

    /// <summary>Recovers the state from the snapshot and log, and creates the components.</summary>
    public async Task InitializeAsync(CancellationToken cancellationToken)
    {
        MonitorDiskWatchdog.CheckDisk(settings);
        ClusterClock clock = _clock = new(feed, time);
        RaftNode node = _node = await CreateRaftNodeAsync(cancellationToken);
        LeaderGateway gateway = _gateway = new(node, identity, settings, members, time);
        FeatureLevelNegotiator featureLevels = new(node, gateway, members, settings, feed, time);
        MapHistoryGuard historyGuard = new(node, feed, identity, settingsProvider, time, _logger);
        Proposer proposer = CreateProposer(node, featureLevels, historyGuard, clock);
        ClusterBootstrapGuard bootstrap = new(gateway, members, settings, feed, _logger);
        gateway.Advice = () => bootstrap.Advice;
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
        LeaderTracker leaders = new(node, events, time, _logger);
        _leaders = leaders;
        MonitorDiskWatchdog disk = new(settings, ReportExitAsync, time);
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
        MembershipRpcHandler membershipRpcHandler = new(node, proposer, gateway, members, settings, time);
        Rpc = new MonitorRpcService(
            gateway,
            new CommandRpcHandler(
                proposer,
                feed,
                settingsProvider,
                status,
                safety,
                membershipRpcHandler,
                volumes,
                identity,
                _logger
            ),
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
        _work =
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
        _started = true;
        await _node!.StartAsync(cancellationToken);
        _loops = [.. _work.Select(RunBackgroundTaskAsync)];
        lifetime.ApplicationStarted.Register(() =>
            MonitorLog.Started(
                _logger,
                settings.Name,
                settings.Fsid,
                settings.Self.Address.ToString(),
                settings.Members.Count,
                feed.State.Epoch.ToString()
            )
        );
    }

    public async Task StopAsync(CancellationToken cancellationToken)
    {
        MonitorLog.Stopping(_logger);
        await _stop.CancelAsync();
        await Task.WhenAll(_loops);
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

    private CairnClient CreateClient() =>
        new(
            CairnClientOptions.ForMonitor(settingsProvider.Config, identity, settings.Self.Address) with
            {
                LoggerFactory = logs,
            }
        );

    private Task<RaftNode> CreateRaftNodeAsync(CancellationToken cancellationToken)
    {
        MonitorStateMachine machine = new(
            Directory.CreateDirectory(MonitorStateMachine.GetSnapshotDirectory(settings.DataDirectory)),
            OnApplied,
            OnApplyFailed
        )
        {
            SupportedFeatureLevel = settings.SupportedFeatureLevel,
        };
        return RaftNode.CreateAsync(
            new RaftSettings(
                settings.Self,
                settings.DataDirectory,
                settings.Members,
                settings.ElectionTimeoutMs,
                MonitorDirectory.IsNewMonitor(settings.DataDirectory)
            )
            {
                Relocate = settings.Relocation.Apply,
                IsPeer = peer => peer.Name.Type == EntityType.Monitor && members.GetRejectionReason(peer) is null,
            },
            identity,
            machine,
            logs,
            cancellationToken
        );
    }

    private Proposer CreateProposer(
        RaftNode node,
        FeatureLevelNegotiator featureLevels,
        MapHistoryGuard historyGuard,
        ClusterClock clock
    ) =>
        new(
            node.Cluster,
            () => node.LeaderTerm,
            feed,
            () => settingsProvider.Current.Limits,
            () => featureLevels.NegotiatedLevel,
            settings.ClientTimeout,
            clock,
            _logger
        )
        {
            GetRefusalReasonAsync = historyGuard.GetRefusalReasonAsync,
            ResolvesRefusal = historyGuard.IsHistoryLossAcceptedBy,
            WaitForStableMembershipAsync = node.WaitForStableMembershipAsync,
            Name = identity.Name.ToString(),
        };

    /// <param name="getHandler">Resolved on each request, because it depends on the endpoint.</param>
    private MetricsEndpoint CreateMetricsEndpoint(Func<MonitorMetricsHandler> getHandler) =>
        new(
            settings.Self.Address.Host,
            () =>
                MetricsEndpoint.GetConfiguredAddress(
                    settingsProvider.Options.Config,
                    settings.Self.Address,
                    MonitorMetricsHandler.Port
                ),
            new Dictionary<string, Func<CancellationToken, Task<MetricsReply>>>
            {
                ["/metrics"] = _ => Task.FromResult(getHandler().Collect()),
                ["/sd"] = stop => getHandler().ListScrapeTargetsAsync(stop),
            },
            time,
            _logger
        );

    /// <summary>
    /// Keeps this monitor's own connections consistent with the revocations and CAs in the latest map.
    /// </summary>
    private async Task TrackRevocationsAsync(CancellationToken stop)
    {
        for (OsdMap? map = null; ; )
        {
            map = (await feed.WaitForEpochAsync(map?.Epoch.Next ?? new Epoch(1), stop)).Map!;
            identity.ApplyMap(map);
            await _node!.DisconnectRevokedPeersAsync(map);
        }
    }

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
            if (!_hasFailed)
            {
                MonitorLog.BackgroundTaskFailed(_logger, e);
                if (e is not IOException)
                {
                    crashes.Write(e); // After an IOException the disk is at fault, and writing to it could block.
                }
            }

            await ReportExitAsync(e.Message);
            StopWithExitCode(MonitorExitCode.Failed);
        }
    }

    private void OnApplied(AppliedEntry applied)
    {
        if (_started && applied.State.ActiveFeatureLevel > Math.Max(feed.State.ActiveFeatureLevel, FeatureLevel.Oldest))
        {
            MonitorLog.FeatureLevelRaised(_logger, applied.State.ActiveFeatureLevel);
        }

        feed.Publish(applied.State);
        _clock?.OnEntryApplied();
        foreach (StateEvent item in applied.Events)
        {
            if (_started)
            {
                // Entries replayed at startup are not logged again.
                MonitorLog.ClusterEvent(_logger, item.Message);
            }

            events.Publish(
                new ClusterEvent
                {
                    UnixMs = item.UnixMs,
                    Kind = (EventKind)item.Kind,
                    Severity = item.Severity,
                    Message = item.Message,
                    Epoch = item.Epoch.Value,
                    Osd = item.Osd.Value,
                }
            );
        }
    }

    private void OnApplyFailed(Exception exception)
    {
        _hasFailed = true; // Further failures follow from this one, and are not logged.
        _ = ReportExitAsync(exception.Message); // This runs while the monitor stops.
        if (exception is not UnsupportedFeatureLevelException)
        {
            MonitorLog.EntryApplyFailed(_logger, exception);
            crashes.Write(exception);
            StopWithExitCode(MonitorExitCode.Failed);
        }
        else if (_started)
        {
            ExitWithoutRestart(ErrorCodeMapper.FromException(exception), exception.Message);
        }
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

    private void StopWithExitCode(int exitCode)
    {
        Environment.ExitCode = Environment.ExitCode == 0 ? exitCode : Environment.ExitCode;

        // Stopping the host while it starts would end the process with an exception and another exit code. After that,
        // this runs at once.
        lifetime.ApplicationStarted.Register(lifetime.StopApplication);
    }
}

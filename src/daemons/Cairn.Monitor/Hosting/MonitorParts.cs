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
using Cairn.Monitor.Leading;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Security;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>The parts of a running monitor and the loops that drive them.</summary>
internal sealed class MonitorParts(
    MonitorSettings settings,
    CurrentSettings current,
    EntityIdentity identity,
    StateFeed feed,
    MemberDirectory members,
    CertificateIssuer issuer,
    EventFeed events,
    LeaderMemory memory,
    ClientShares shares,
    CrashKeeper crashes,
    TimeProvider time,
    IHostApplicationLifetime lifetime,
    ILoggerFactory logs) : IHostedService, IAsyncDisposable
{
    private readonly ILogger _logger = logs.CreateLogger("Cairn.Monitor");
    private readonly CancellationTokenSource _stop = new();
    private RaftNode? _node;
    private LeaderGateway? _gateway;
    private LeaderWatch? _leaders;
    private ClusterClock? _clock;
    private volatile bool _started;
    private volatile bool _isBroken;
    private Task[] _loops = [];
    private Func<CancellationToken, Task>[] _work = [];

    public MonitorRpc Rpc { get; private set; } = null!;

    /// <summary>Recovers the state from snapshot and log, and puts the parts together.</summary>
    public async Task OpenAsync(CancellationToken cancellationToken)
    {
        MonitorDiskWatch.Check(settings);
        ClusterClock clock = new(feed, time);
        _clock = clock;
        RaftNode node = await OpenNodeAsync(cancellationToken);
        _node = node;
        LeaderGateway gateway = new(node, identity, settings, members, time);
        _gateway = gateway;
        ProgramWatch programs = new(node, gateway, members, settings, feed, time);
        PastWatch past = new(node, feed, identity, current, time, _logger);
        Proposer proposer = NewProposer(node, programs, past, clock);
        Founding founding = new(gateway, members, settings, feed, _logger);
        gateway.Advice = () => founding.Advice;
        LeaderDuties duties = new(node, proposer, feed, memory, programs, founding, current, clock, _logger);
        node.Cluster.LeaderChanged += (_, _) => duties.Wake(); // A new leader reports no status until it has begun its duties.
        BalancerDuty balancer = new(node, proposer, feed, memory, current, time, _logger);
        AutoscaleDuty autoscaler = new(node, proposer, feed, memory, current, time, _logger);
        LeaderWatch leaders = new(node, events, time, _logger);
        _leaders = leaders;
        MonitorDiskWatch disk = new(settings, SayWhyAsync, time);
        MetricsCalls? told = null;
        MetricsEndpoint metrics = NewMetricsEndpoint(() => told!);
        SelfReport self = new(settings, identity, disk, metrics, shares.KeptOut);
        MonStatCalls monitors = new(node, feed, settings, members, leaders, clock, self, past);
        ClockWatch clocks = new(node, gateway, members, time);
        MonitorPoll poll = new(node, gateway, members, current, self, time);
        LastWordsBook words = new(feed, members, time);
        HealthHistory history = new();
        JoinDuty joins = new(node, proposer, members, gateway, feed, settings, time, _logger);
        HealthSource health = new(node, memory, past, current, members, programs, joins, poll, clocks, words, history, time);
        StatusCalls status = new(node, feed, memory, current, monitors, health);
        told = new MetricsCalls(node, feed, memory, current, health, status, self, gateway, members, time);
        SafetyCalls safety = new(status, monitors, poll, feed, memory);
        CrashCalls crashCalls = new(node, proposer, gateway, feed, time);
        HealthRecorder recorder = new(proposer, feed, clock);
        HealthWatch healthWatch = new(node, events, status, gateway, history, words, recorder, time, _logger);
        MuteWatch mutes = new(node, proposer, feed, memory, status, time, _logger);
        MemberCalls memberCalls = new(node, proposer, gateway, members, settings);
        Rpc = new MonitorRpc(
            gateway,
            new CommandCalls(proposer, feed, current, status, safety, memberCalls, identity, _logger),
            new OsdCalls(proposer, feed, memory, past, duties, settings, time),
            new MapCalls(feed, settings),
            status, monitors, safety, words, crashCalls, memberCalls,
            new VersionCalls(members, gateway, settings, feed),
            new BackupCalls(node, feed, time),
            feed, events, leaders, lifetime);
        _work =
        [
            disk.RunAsync, node.WatchLogAsync, node.KeepHungUpAsync,
            new MemberKeeper(node, members, feed, time, _logger).RunAsync,
            new Newcomer(node, gateway, members, founding, settings, time, _logger).RunAsync,
            founding.RunAsync,
            new Outsider(node, members, gateway, settings, time, _logger, End).RunAsync,
            joins.RunAsync,
            new OtherHistory(node, feed, gateway, leaders, settings, time, _logger).RunAsync,
            programs.RunAsync, clocks.RunAsync, proposer.RunAsync, duties.RunAsync, balancer.RunAsync, autoscaler.RunAsync,
            poll.RunAsync, healthWatch.RunAsync, mutes.RunAsync, metrics.RunAsync,
            new CertificateKeeper(identity, issuer.RenewOwnAsync, _logger).RunAsync,
            FollowKeysAsync,
            stop => crashes.SendAsync(crashCalls.TellAsync, stop),
        ];
    }

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        _started = true;
        await _node!.StartAsync(cancellationToken);
        _loops = [.. _work.Select(RunAsync)];
        lifetime.ApplicationStarted.Register(() => MonitorLog.Started(
            _logger, settings.Name, settings.Fsid, settings.Self.Address.ToString(), settings.Members.Count, feed.State.Epoch.ToString()));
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

    private Task<RaftNode> OpenNodeAsync(CancellationToken cancellationToken)
    {
        MonitorStateMachine machine = new(
            Directory.CreateDirectory(MonitorStateMachine.SnapshotsOf(settings.DataDirectory)), OnApplied, OnBroken)
        {
            RulesKnown = settings.RulesKnown,
        };
        return RaftNode.CreateAsync(
            new RaftSettings(
                settings.Self,
                settings.DataDirectory,
                settings.Members,
                settings.ElectionTimeoutMs,
                MonitorDirectory.IsNew(settings.DataDirectory))
            {
                IsPeer = peer => peer.Name.Type == EntityType.Monitor && members.ObjectionTo(peer) is null,
            },
            identity,
            machine,
            logs,
            cancellationToken);
    }

    private Proposer NewProposer(RaftNode node, ProgramWatch programs, PastWatch past, ClusterClock clock) =>
        new(
            node.Cluster,
            () => node.LeadTerm,
            feed,
            () => current.Current.Limits,
            () => programs.Agreed,
            settings.ClientTimeout,
            clock,
            _logger)
        {
            ObjectionAsync = past.ObjectionAsync,
            EndsObjection = past.IsGivenUpBy,
            SettleAsync = node.SettleAsync,
            Name = identity.Name.ToString(),
        };

    /// <param name="calls">Resolved on each request, because it depends on the endpoint.</param>
    private MetricsEndpoint NewMetricsEndpoint(Func<MetricsCalls> calls) =>
        new(
            settings.Self.Address.Host,
            () => MetricsEndpoint.AddressOf(current.Options.Config, settings.Self.Address, MetricsCalls.Port),
            new Dictionary<string, Func<CancellationToken, Task<MetricsReply>>>
            {
                ["/metrics"] = _ => Task.FromResult(calls().Describe()),
                ["/sd"] = stop => calls().ListTargetsAsync(stop),
            },
            time,
            _logger);

    /// <summary>Keeps this monitor's own connections in line with the keys and CAs of the newest map.</summary>
    private async Task FollowKeysAsync(CancellationToken stop)
    {
        for (OsdMap? map = null; ;)
        {
            map = (await feed.WaitForAsync(map?.Epoch.Next ?? new Epoch(1), stop)).Map!;
            identity.Follow(map);
            await _node!.HangUpOnVoidAsync(map);
        }
    }

    private async Task RunAsync(Func<CancellationToken, Task> loop)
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
            if (!_isBroken)
            {
                MonitorLog.LoopBroken(_logger, e);
                if (e is not IOException)
                {
                    crashes.Write(e); // After an IOException the disk is at fault, and writing to it could block.
                }
            }

            await SayWhyAsync(e.Message);
            Fail(MonitorExitCode.Failed);
        }
    }

    private void OnApplied(AppliedEntry applied)
    {
        if (_started && applied.State.Rules > Math.Max(feed.State.Rules, ProgramRules.Unannounced))
        {
            MonitorLog.RulesRaised(_logger, applied.State.Rules);
        }

        feed.Publish(applied.State);
        _clock?.OnApplied();
        foreach (StateEvent item in applied.Events)
        {
            if (_started)
            {
                // Entries replayed at the start are no news.
                MonitorLog.ClusterEvent(_logger, item.Message);
            }

            events.Publish(new ClusterEvent
            {
                UnixMs = item.UnixMs,
                Kind = (EventKind)item.Kind,
                Severity = item.Severity,
                Message = item.Message,
                Epoch = item.Epoch.Value,
                Osd = item.Osd.Value,
            });
        }
    }

    private void OnBroken(Exception bug)
    {
        _isBroken = true; // Further failures follow from this one, and are not logged.
        _ = SayWhyAsync(bug.Message); // This runs while the monitor stops.
        if (bug is not NewerProgramException)
        {
            MonitorLog.EntryBroken(_logger, bug);
            crashes.Write(bug);
            Fail(MonitorExitCode.Failed);
        }
        else if (_started)
        {
            End(ExceptionCodes.Of(bug), bug.Message);
        }
    }

    /// <summary>Tells the other monitors why this one ends.</summary>
    private Task SayWhyAsync(string reason) => LastWords.SayAsync(members.Advisers.Select(static m => m.Address), identity, reason);

    /// <summary>Stops the monitor for good: somebody has to intervene before it can run again.</summary>
    private void End(ErrorCode code, string reason)
    {
        MonitorLog.Ended(_logger, code.Format(reason));
        Fail(MonitorExitCode.Final);
    }

    private void Fail(int exitCode)
    {
        Environment.ExitCode = Environment.ExitCode == 0 ? exitCode : Environment.ExitCode;
        lifetime.StopApplication();
    }
}

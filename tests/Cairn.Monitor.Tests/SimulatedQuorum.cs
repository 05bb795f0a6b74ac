using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Security;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Monitor.Tests;

/// <summary>How a monitor of a <see cref="SimulatedQuorum"/> has failed.</summary>
public enum MonitorFault
{
    None,
    Killed,
    Hung,
}

/// <summary>
/// A real client session and the monitors' real gateways, with the default options, in simulated time. Raft and the
/// network are modeled. The monitors are numbered in the order in which the session tries them.
/// </summary>
internal sealed class SimulatedQuorum : IAsyncDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-election-");
    private readonly FakeTimeProvider _time = new(TimeProvider.System.GetUtcNow());
    private readonly List<MonitorService.MonitorServiceClient> _contacted = [];
    private readonly List<ITimer> _timers = [];
    private readonly MonitorSettings[] _settings;
    private readonly LeaderGateway[] _gateways;
    private readonly EntityIdentity _identity;
    private readonly MonitorSession _session;
    private CancellationTokenSource _leaderChange = new();
    private int _leader;

    public SimulatedQuorum(int count, int leader)
    {
        _leader = leader;
        Faults = new MonitorFault[count];

        Guid fsid = Guid.NewGuid();
        EntityName admin = EntityName.Client("admin");
        using ClusterCa ca = ClusterCa.Create(_directory.FullName, fsid, _time);
        ca.Issue(_directory.FullName, admin, _time);
        _identity = EntityIdentity.Load(_directory.FullName, admin, time: _time);

        string conf = Path.Combine(_directory.FullName, "cairn.conf");
        IEnumerable<string> sections = Enumerable
            .Range(0, count)
            .Select(static i => $"[mon.m{i}]\nmon_addr = 127.0.0.{i + 1}:1\nmon_raft_addr = 127.0.0.{i + 1}:2");
        File.WriteAllLines(conf, ["[global]", $"fsid = {fsid}", .. sections]);
        CairnConfig[] configs = [.. Enumerable.Range(0, count).Select(i => KnownOptions.LoadConfig(conf, $"mon.m{i}"))];
        _settings = [.. configs.Select(MonitorSettings.From)];
        _gateways = [.. _settings.Select(CreateGateway)];

        HostPort[] addresses = [.. _settings.Select(static settings => settings.Self.Address)];
        _session = new MonitorSession(
            addresses,
            _identity,
            fsid,
            configs[0].GetDuration("rados_mon_op_timeout"),
            NullLogger.Instance
        );
    }

    public MonitorFault[] Faults { get; }

    /// <summary>
    /// Fails the leader just after a heartbeat. The successor wins as late as the timeouts of one election allow.
    /// </summary>
    public void FailLeader(MonitorFault fault, int successor)
    {
        Faults[_leader] = fault;
        MonitorSettings candidate = _settings[successor];
        RaftSettings raft = new(candidate.Self, "", candidate.Members, candidate.ElectionTimeoutMs, IsNew: false);
        TimeSpan election = TimeSpan.FromMilliseconds(raft.GetElectionTimeoutRange(candidate.Members).Upper);
        if (fault == MonitorFault.Hung)
        {
            // Both the pre-vote and the vote wait for a leader that hangs.
            election += 2 * raft.ConnectTimeout;
        }

        Schedule(election, () => Elect(successor));
    }

    public void Schedule(TimeSpan delay, Action action) =>
        _timers.Add(_time.CreateTimer(_ => action(), null, delay, Timeout.InfiniteTimeSpan));

    /// <summary>Returns the simulated milliseconds until the leader has answered a call.</summary>
    /// <remarks>
    /// Without the test's synchronization context, every continuation runs inside the step of the clock that causes it.
    /// </remarks>
    public Task<int> MeasureCallAsync() =>
        Task.Run(async () =>
        {
            const int LimitMs = 60_000;
            Task<int> call = _session.CallAsync((client, _) => ToCall(ReceiveAsync(client)), CancellationToken.None);
            int elapsedMs = 0;
            while (!call.IsCompleted)
            {
                Assert.True(elapsedMs < LimitMs, "the call never ended");
                _time.Advance(TimeSpan.FromMilliseconds(1));
                elapsedMs++;
            }

            Assert.Equal(_leader, await call);
            return elapsedMs;
        });

    public async ValueTask DisposeAsync()
    {
        await _session.DisposeAsync();
        foreach (LeaderGateway gateway in _gateways)
        {
            gateway.Dispose();
        }

        foreach (ITimer timer in _timers)
        {
            await timer.DisposeAsync();
        }

        _leaderChange.Dispose();
        _identity.Dispose();
        _directory.Delete(recursive: true);
    }

    private static AsyncUnaryCall<int> ToCall(Task<int> answer) => new(answer, null!, null!, null!, static () => { });

    private static Task<int> FailAsync(MonitorFault fault, CancellationToken cancellationToken)
    {
        if (fault == MonitorFault.Killed)
        {
            return Task.FromException<int>(new RpcException(new Status(StatusCode.Unavailable, "connection refused")));
        }

        TaskCompletionSource<int> silence = new();
        cancellationToken.Register(() => silence.SetException(new RpcException(Status.DefaultCancelled)));
        return silence.Task;
    }

    private LeaderGateway CreateGateway(MonitorSettings settings, int monitor) =>
        new(
            new LeaderView(this, monitor),
            _identity,
            settings,
            new MonitorMembership(settings, new StateFeed()),
            _time
        );

    private void Elect(int leader)
    {
        using CancellationTokenSource previous = _leaderChange;
        _leaderChange = new CancellationTokenSource();
        _leader = leader;
        previous.Cancel();
    }

    private Task<int> ReceiveAsync(MonitorService.MonitorServiceClient client)
    {
        if (!_contacted.Contains(client))
        {
            _contacted.Add(client);
        }

        int monitor = _contacted.IndexOf(client);
        if (Faults[monitor] != MonitorFault.None)
        {
            return FailAsync(Faults[monitor], CancellationToken.None);
        }

        return _gateways[monitor]
            .RouteToLeaderAsync(
                new FakeCallContext(),
                _ => Task.FromResult(monitor),
                (_, options) => ToCall(ForwardAsync(options.CancellationToken))
            );
    }

    private Task<int> ForwardAsync(CancellationToken cancellationToken) =>
        Faults[_leader] == MonitorFault.None ? Task.FromResult(_leader) : FailAsync(Faults[_leader], cancellationToken);

    private sealed class LeaderView(SimulatedQuorum quorum, int monitor) : ILeaderView
    {
        public MonitorPeer? Leader => quorum._settings[quorum._leader].Self;

        public CancellationToken LeaderChangeToken => quorum._leaderChange.Token;

        public bool IsLeader => quorum._leader == monitor;
    }
}

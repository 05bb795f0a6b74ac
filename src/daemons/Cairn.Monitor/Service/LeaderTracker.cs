using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Service;

/// <summary>Tracks the current leader and when it was elected, and announces changes.</summary>
internal sealed class LeaderTracker : IDisposable
{
    // This is longer than an election takes, so that an election does not force map subscribers to reconnect.
    private static readonly TimeSpan LeaderlessTimeout = TimeSpan.FromSeconds(3);

    private readonly Lock _gate = new();
    private readonly ITimer _leaderlessTimer;
    private CancellationTokenSource _leaderless = new();
    private readonly RaftNode _node;
    private readonly EventFeed _events;
    private readonly TimeProvider _time;
    private readonly ILogger _logger;
    private long _sinceUnixMs;

    public LeaderTracker(RaftNode node, EventFeed events, TimeProvider time, ILogger logger)
    {
        _node = node;
        _events = events;
        _time = time;
        _logger = logger;
        _leaderlessTimer = time.CreateTimer(_ => DisconnectSubscribers(), null, LeaderlessTimeout, LeaderlessTimeout);
        node.Cluster.LeaderChanged += (_, _) => OnLeaderChanged();
    }

    /// <summary>
    /// A token that is canceled and replaced each time this monitor has had no leader for a few seconds.
    /// </summary>
    public CancellationToken LeaderlessToken
    {
        get
        {
            lock (_gate)
            {
                return _leaderless.Token;
            }
        }
    }

    /// <summary>The time of the last leader change.</summary>
    public long SinceUnixMs => Volatile.Read(ref _sinceUnixMs);

    public void Dispose()
    {
        _leaderlessTimer.Dispose();
        _leaderless.Dispose();
    }

    /// <summary>Forces this monitor's map subscribers to reconnect to another monitor.</summary>
    public void DisconnectSubscribers()
    {
        CancellationTokenSource previous;
        lock (_gate)
        {
            previous = _leaderless;
            _leaderless = new CancellationTokenSource();
        }

        previous.Cancel();
    }

    /// <summary>
    /// Logs and publishes a change of leader. While there is no leader, a timer periodically disconnects the map
    /// subscribers, so that they try another monitor.
    /// </summary>
    private void OnLeaderChanged()
    {
        long now = _time.GetUtcNow().ToUnixTimeMilliseconds();
        Volatile.Write(ref _sinceUnixMs, now);
        const int NoOsd = -1;
        ClusterEvent leaderEvent = new()
        {
            UnixMs = now,
            Kind = EventKind.Leader,
            Osd = NoOsd,
        };

        MonitorPeer? leader = _node.Leader;
        if (leader is not null)
        {
            _leaderlessTimer.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
            MonitorLog.LeaderElected(_logger, leader.Name, _node.Term);
            leaderEvent.Message = $"mon.{leader.Name} is the new leader (term {_node.Term})";
        }
        else
        {
            _leaderlessTimer.Change(LeaderlessTimeout, LeaderlessTimeout);
            MonitorLog.NoLeader(_logger);
            leaderEvent.Severity = HealthSeverity.HealthWarn;
            leaderEvent.Message = "the monitors have no leader";
        }

        _events.Publish(leaderEvent);
    }
}

using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Marks out the OSDs that have been down for too long, on the leader. It has its own loop because checking that their
/// data fits takes seconds on a large map, and must not delay marking other OSDs down.
/// </summary>
internal sealed class AutoOutTask(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    MonitorSettingsProvider settings,
    ClusterClock clock,
    ILogger logger
)
{
    /// <summary>The time after which the space is checked again while it keeps an OSD in.</summary>
    private static readonly TimeSpan RecheckInterval = TimeSpan.FromSeconds(10);

    private static readonly IReadOnlyDictionary<OsdId, string> NoObstacles = ImmutableDictionary<OsdId, string>.Empty;

    /// <summary>The OSDs that the latest check has kept in for lack of space, each with the reason.</summary>
    private volatile IReadOnlyDictionary<OsdId, string> _capacityObstacles = NoObstacles;

    public Task RunAsync(CancellationToken stop) =>
        LeaderTaskLoop.RunAsync(GetInterval, MarkOutAsync, clock.Time, logger, stop);

    /// <summary>Returns when each OSD that is down but in will be marked out, or why it will not.</summary>
    public IReadOnlyList<MarkOutForecast> Forecast(MonitorState state)
    {
        IReadOnlyDictionary<OsdId, string> obstacles = _capacityObstacles;
        IReadOnlyList<MarkOutForecast> forecasts = AutoOutPolicy.Forecast(
            state,
            settings.Current.Liveness,
            clock.NowMs,
            leaderState.LeaderForMs
        );
        return [.. forecasts.Select(f => f.IsDue ? f with { Obstacle = obstacles.GetValueOrDefault(f.Osd) } : f)];
    }

    private TimeSpan GetInterval() => _capacityObstacles.Count > 0 ? RecheckInterval : TimeSpan.Zero;

    private async Task MarkOutAsync(CancellationToken stop)
    {
        MonitorState state = feed.State;
        ImmutableArray<OsdMarkOut> due = FindDue(state);
        if (due.IsEmpty)
        {
            _capacityObstacles = NoObstacles;
            return;
        }

        OsdMap map = state.Map!;
        ClusterObservation seen = leaderState.ObserveStorage(map, settings.Current.PgStaleAfterMs);
        _capacityObstacles = await Task.Run(() => MarkOutCapacityPolicy.FindObstacles(map, due, seen), stop);

        // An administrator may have set noout during the check.
        HashSet<int> stillDue = [.. FindDue(feed.State).Select(static markOut => markOut.Osd)];
        List<Task> proposals = [];
        foreach (OsdMarkOut markOut in due)
        {
            if (stillDue.Contains(markOut.Osd) && !_capacityObstacles.ContainsKey(new OsdId(markOut.Osd)))
            {
                proposals.Add(proposer.ProposeAsync(new Change { OsdMarkOut = markOut }, stop));
            }
        }

        await Task.WhenAll(proposals);
    }

    private ImmutableArray<OsdMarkOut> FindDue(MonitorState state)
    {
        // A new leader has valid statistics only after it has begun its term.
        bool isLeaderWithStats = node.IsLeader && leaderState.Term == node.Term;
        if (!isLeaderWithStats)
        {
            return [];
        }

        return AutoOutPolicy.Evaluate(state, settings.Current.Liveness, clock.NowMs, leaderState.LeaderForMs);
    }
}

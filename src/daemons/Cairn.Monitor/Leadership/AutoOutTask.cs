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

    private static readonly IReadOnlyDictionary<OsdId, string> NoBlockers = ImmutableDictionary<OsdId, string>.Empty;

    /// <summary>The OSDs that the latest check has kept in for lack of space, each with the reason.</summary>
    private volatile IReadOnlyDictionary<OsdId, string> _capacityBlockers = NoBlockers;

    public Task RunAsync(CancellationToken stop) =>
        LeaderTaskLoop.RunAsync(GetInterval, MarkOutAsync, clock.Time, logger, stop);

    /// <summary>Returns when each OSD that is down but in will be marked out, or why it will not.</summary>
    public IReadOnlyList<MarkOutForecast> Forecast(MonitorState state)
    {
        IReadOnlyList<MarkOutForecast> forecasts = AutoOutPolicy.Forecast(
            state,
            settings.Current.Liveness,
            clock.NowMs,
            leaderState.LeaderForMs
        );
        return MarkOutCapacityPolicy.AddBlockers(forecasts, _capacityBlockers);
    }

    private TimeSpan GetInterval() => _capacityBlockers.Count > 0 ? RecheckInterval : TimeSpan.Zero;

    private async Task MarkOutAsync(CancellationToken stop)
    {
        MonitorState state = feed.State;
        ImmutableArray<OsdMarkOut> candidates = FindCandidates(state);
        if (candidates.IsEmpty)
        {
            _capacityBlockers = NoBlockers;
            return;
        }

        OsdMap map = state.Map!;
        ClusterObservation seen = leaderState.ObserveStorage(map, settings.Current.PgStaleAfterMs);
        _capacityBlockers = await Task.Run(() => MarkOutCapacityPolicy.FindBlockers(map, candidates, seen), stop);

        // An administrator may have set noout during the check.
        HashSet<int> stillCandidates = [.. FindCandidates(feed.State).Select(static markOut => markOut.Osd)];
        List<Task> proposals = [];
        foreach (OsdMarkOut markOut in candidates)
        {
            if (stillCandidates.Contains(markOut.Osd) && !_capacityBlockers.ContainsKey(new OsdId(markOut.Osd)))
            {
                proposals.Add(proposer.ProposeAsync(new Change { OsdMarkOut = markOut }, stop));
            }
        }

        await Task.WhenAll(proposals);
    }

    private ImmutableArray<OsdMarkOut> FindCandidates(MonitorState state)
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

using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.SlowDisks;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Runs the <see cref="SlowDiskPolicy"/> on the leader. It has its own loop for the same reason as
/// <see cref="AutoOutTask"/>.
/// </summary>
internal sealed class SlowDiskTask(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    MonitorSettingsProvider settings,
    ClusterClock clock,
    ILogger logger
)
{
    private SlowDiskPolicy? _policy;
    private volatile IReadOnlyDictionary<OsdId, string> _descriptions = ImmutableDictionary<OsdId, string>.Empty;

    /// <summary>For each OSD that is marked as slow: its latency, and what the cluster will do next.</summary>
    public IReadOnlyDictionary<OsdId, string> Descriptions => _descriptions;

    public Task RunAsync(CancellationToken stop) =>
        LeaderTaskLoop.RunAsync(static () => TimeSpan.Zero, EvaluateAsync, clock.Time, logger, stop);

    private async Task EvaluateAsync(CancellationToken stop)
    {
        // A new leader has valid statistics only after it has begun its term.
        MonitorState state = feed.State;
        bool isLeaderWithStats = node.IsLeader && leaderState.Term == node.Term;
        if (!isLeaderWithStats || state.Map is null)
        {
            _policy = null;
            _descriptions = ImmutableDictionary<OsdId, string>.Empty;
            return;
        }

        SlowDiskInput input = new(
            state,
            leaderState.ReadStats(static (stats, nowMs) => stats.ListCurrentReports(nowMs)),
            () => leaderState.ObserveStorage(state.Map, settings.Current.PgStaleAfterMs),
            settings.Current.Liveness,
            clock.NowMs
        );
        _policy ??= new SlowDiskPolicy();
        SlowDiskPlan plan = _policy.Evaluate(input);
        _descriptions = plan.Descriptions;
        await Task.WhenAll(plan.Changes.Select(change => proposer.ProposeAsync(change, stop)));
    }
}

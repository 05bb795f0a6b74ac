using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// The leader's balancer. It runs periodically and moves a few PGs each time. It has its own loop because evaluating a
/// large map takes seconds.
/// </summary>
internal sealed class BalancerTask(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    MonitorSettingsProvider settingsProvider,
    TimeProvider time,
    ILogger logger
)
{
    public Task RunAsync(CancellationToken stop) =>
        LeaderTaskLoop.RunAsync(() => settingsProvider.Current.Balancer.Interval, BalanceAsync, time, logger, stop);

    /// <summary>Plans one round of PG moves, and proposes it unless it is empty or unsafe.</summary>
    private async Task BalanceAsync(CancellationToken stop)
    {
        MonitorSettings settings = settingsProvider.Current;
        BalancerOptions options = settings.Balancer.Options;

        // A new leader has valid statistics only after it has begun its term.
        bool isLeaderWithStats = node.IsLeader && leaderState.Term == node.Term;
        if (!isLeaderWithStats || !options.Enabled)
        {
            return;
        }

        OsdMap? map = feed.State.Map;
        if (map is null)
        {
            return;
        }

        ClusterObservation seen = leaderState.ObserveStorage(map, settings.PgStaleAfterMs);
        BalancerPlan plan = await Task.Run(() => BalancerPolicy.CreatePlan(map, seen, options), stop);
        if (plan.IsEmpty)
        {
            return;
        }

        await ProposeUnlessUnsafeAsync(plan, map, stop);
    }

    /// <summary>Proposes the plan's moves unless moving data is unsafe now, and logs a success.</summary>
    private async Task ProposeUnlessUnsafeAsync(BalancerPlan plan, OsdMap map, CancellationToken stop)
    {
        Command command = new() { Id = WireGuid.Write(Guid.NewGuid()), UpmapPlan = plan.ToCommand(map) };
        Change change = new() { Command = command };
        ChangeResult? refusal = SafetyPolicy.CheckMove(feed.State, change);
        if (refusal is not null)
        {
            return;
        }

        ChangeResult result = await proposer.ProposeAsync(change, stop);
        if (result.Status == CommandStatus.Ok)
        {
            MonitorLog.BalancerPlanApplied(logger, plan.Moves, plan.DeviationBefore, plan.DeviationAfter);
        }
    }
}

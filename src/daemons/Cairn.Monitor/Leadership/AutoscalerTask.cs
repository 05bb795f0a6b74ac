using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Autoscaling;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// The leader's PG autoscaler. It runs periodically and takes the step that <see cref="PgAutoscaler"/> finds due.
/// </summary>
internal sealed class AutoscalerTask(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    MonitorSettingsProvider settingsProvider,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>Returns what the autoscaler would currently do with each pool.</summary>
    public static ImmutableArray<PoolScalingPlan> GetPlans(
        OsdMap map,
        LeaderState leaderState,
        MonitorSettings settings
    )
    {
        PgView[] pgs = leaderState.GetPgViews(map, settings.PgStaleAfterMs);
        (OsdId Osd, double Used) fullestOsd = leaderState.ReadStats((stats, _) => stats.GetFullestOsd(map));
        return PgAutoscaler.CreatePlans(map, pgs, fullestOsd, settings.Autoscale.Options);
    }

    public Task RunAsync(CancellationToken stop) =>
        LeaderTaskLoop.RunAsync(
            () => settingsProvider.Current.Autoscale.Interval,
            ProposeNextStepAsync,
            time,
            logger,
            stop
        );

    /// <summary>
    /// Proposes the next change of the PG count for the first pool that needs one, unless moving data is unsafe now.
    /// The outcome is logged in either case.
    /// </summary>
    private async Task ProposeNextStepAsync(CancellationToken stop)
    {
        // A new leader has valid statistics only after it has begun its term.
        bool isLeaderWithStats = node.IsLeader && leaderState.Term == node.Term;
        if (!isLeaderWithStats)
        {
            return;
        }

        OsdMap? map = feed.State.Map;
        if (map is null || !map.Pools.Values.Any(PoolOptions.IsAutoscaled))
        {
            return;
        }

        ImmutableArray<PoolScalingPlan> plans = GetPlans(map, leaderState, settingsProvider.Current);
        PoolScalingPlan? duePlan = plans.FirstOrDefault(static plan => plan.IsDue);
        if (duePlan is null)
        {
            return;
        }

        await ProposeStepUnlessUnsafeAsync(map, duePlan, stop);
    }

    /// <summary>Proposes a pool's next PG count unless moving data is unsafe now, and logs the outcome.</summary>
    private async Task ProposeStepUnlessUnsafeAsync(OsdMap map, PoolScalingPlan plan, CancellationToken stop)
    {
        Command step = PgAutoscaler.CreateStepCommand(map, plan);
        step.Id = WireGuid.Write(Guid.NewGuid());
        Change change = new() { Command = step };
        ChangeResult? refusal = SafetyPolicy.CheckMove(feed.State, change);
        if (refusal is not null)
        {
            MonitorLog.AutoscalerStepProposed(logger, refusal.Message, step.PoolSet.AutoscalerReason);
            return;
        }

        ChangeResult result = await proposer.ProposeAsync(change, stop);
        MonitorLog.AutoscalerStepProposed(logger, result.Message, step.PoolSet.AutoscalerReason);
    }
}

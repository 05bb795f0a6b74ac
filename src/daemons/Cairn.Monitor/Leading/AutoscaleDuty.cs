using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Splitting;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leading;

/// <summary>The leader's PG autoscaler. It checks periodically, and takes the step that <see cref="AutoscaleJudge"/> finds due.</summary>
internal sealed class AutoscaleDuty(
    RaftNode node, Proposer proposer, StateFeed feed, LeaderMemory memory, CurrentSettings current, TimeProvider time, ILogger logger)
{
    /// <summary>What the autoscaler would do now with each pool.</summary>
    public static ImmutableArray<PoolPlan> Plan(OsdMap map, LeaderMemory memory, MonitorSettings settings) => AutoscaleJudge.Judge(
        map, memory.Pgs(map, settings.PgStaleAfterMs), memory.Read((stats, _) => stats.Fullest(map)), settings.Autoscale.Options);

    public Task RunAsync(CancellationToken stop) =>
        DutyLoop.RunAsync(() => current.Current.Autoscale.Interval, StepAsync, time, logger, stop);

    private async Task StepAsync(CancellationToken stop)
    {
        if (!node.IsLeader || memory.Term != node.Term || feed.State is not { Rules: >= Rules.Operations, Map: { } map }
            || !map.Pools.Values.Any(PoolOptions.IsAutoscaled)
            || Plan(map, memory, current.Current).FirstOrDefault(static p => p.IsDue) is not { } plan)
        {
            return;
        }

        Command step = new() { Id = WireGuid.Write(Guid.NewGuid()), PoolSet = AutoscaleJudge.StepOf(plan) };
        ChangeResult result = await proposer.ProposeAsync(new Change { Command = step }, stop);
        MonitorLog.Autoscaled(logger, result.Message, step.PoolSet.AutoscalerReason);
    }
}

using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leading;

/// <summary>
/// The leader's balancer. It checks periodically, and moves a little each time. It has its own loop because a check of a large map takes
/// seconds.
/// </summary>
internal sealed class BalancerDuty(
    RaftNode node, Proposer proposer, StateFeed feed, LeaderMemory memory, CurrentSettings current, TimeProvider time, ILogger logger)
{
    public Task RunAsync(CancellationToken stop) =>
        DutyLoop.RunAsync(() => current.Current.Balancer.Interval, BalanceAsync, time, logger, stop);

    private async Task BalanceAsync(CancellationToken stop)
    {
        MonitorSettings settings = current.Current;
        BalancerOptions options = settings.Balancer.Options;
        if (!node.IsLeader || memory.Term != node.Term || !options.Enabled || feed.State.Map is not { } map)
        {
            return;
        }

        PgView[] pgs = memory.Pgs(map, settings.PgStaleAfterMs);
        BalancerPlan plan = await Task.Run(() => BalancerJudge.Judge(map, pgs, options), stop);
        if (plan.IsEmpty)
        {
            return;
        }

        Change change = new() { Command = new Command { Id = WireGuid.Write(Guid.NewGuid()), UpmapPlan = plan.ToCommand(map) } };
        ChangeResult result = await proposer.ProposeAsync(change, stop);
        if (result.Status == CommandStatus.Ok)
        {
            MonitorLog.Balanced(logger, plan.Moves, plan.DeviationBefore, plan.DeviationAfter);
        }
    }
}

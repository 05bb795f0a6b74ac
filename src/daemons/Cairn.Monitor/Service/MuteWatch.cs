using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leading;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Service;

/// <summary>On the leader, ends the mutes of health checks that got worse or went away.</summary>
internal sealed class MuteWatch(
    RaftNode node, Proposer proposer, StateFeed feed, LeaderMemory memory, StatusCalls status, TimeProvider time, ILogger logger)
{
    private static readonly TimeSpan Round = TimeSpan.FromSeconds(1);

    // A new leader does not have all reports yet, so a check could wrongly seem to be gone.
    private const long HearsayMs = 10_000;

    private readonly MuteJudge _judge = new();

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(Round, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            try
            {
                await LookAsync(stop);
            }
            catch (Exception e) when (e is NotLeadingException or TimeoutException)
            {
                MonitorLog.DutyFailed(logger, e.Message);
            }
        }
    }

    private async Task LookAsync(CancellationToken stop)
    {
        if (!node.IsLeader || memory.Term != node.Term)
        {
            _judge.Clear();
            return;
        }

        if (feed.State.Mutes.Values.All(m => m.Sticky) || memory.LeadingForMs < HearsayMs)
        {
            return;
        }

        HealthReport report = await status.HealthAsync(detail: false, stop);
        foreach (string code in _judge.Judge(feed.State, report))
        {
            Command unmute = new() { Id = WireGuid.Write(Guid.NewGuid()), HealthUnmute = new HealthUnmute { Code = code } };
            await proposer.ProposeAsync(new Change { Command = unmute }, stop);
        }
    }
}

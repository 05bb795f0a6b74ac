using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Service;

/// <summary>The leader task that clears the mutes of health checks that got worse or cleared.</summary>
internal sealed class MuteExpiryTask(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    StatusRpcHandler status,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    // A new leader does not have all reports yet, so a check could wrongly appear to have cleared.
    private const long ReportGraceMs = 10_000;

    private readonly HealthMuteTracker _tracker = new();

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            try
            {
                await PollAsync(stop);
            }
            catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
            {
                MonitorLog.LeaderTaskFailed(logger, e.Message);
            }
        }
    }

    /// <summary>Unmutes the health checks that got worse or cleared, unless their mutes are sticky.</summary>
    private async Task PollAsync(CancellationToken stop)
    {
        bool hasBegunTermAsLeader = node.IsLeader && leaderState.Term == node.Term;
        if (!hasBegunTermAsLeader)
        {
            // This monitor is not leading, so what it has observed would be outdated by its next term.
            _tracker.Clear();
            return;
        }

        // A new leader waits for reports first, because a check could wrongly appear to have cleared.
        bool hasClearableMutes = feed.State.Mutes.Values.Any(mute => !mute.Sticky);
        if (!hasClearableMutes || leaderState.LeaderForMs < ReportGraceMs)
        {
            return;
        }

        HealthReport report = await status.GetHealthAsync(detail: false, stop);
        foreach (string code in _tracker.FindMutesToClear(feed.State, report))
        {
            Command unmute = new()
            {
                Id = WireGuid.Write(Guid.NewGuid()),
                HealthUnmute = new HealthUnmute { Code = code },
            };
            await proposer.ProposeAsync(new Change { Command = unmute }, stop);
        }
    }
}

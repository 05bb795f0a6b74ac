using Cairn.Daemons;
using Cairn.Linux;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State.History;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Membership;

/// <summary>
/// Handles a leader whose log conflicts with acknowledged entries. This happens when monitors resumed from an older
/// backup and the newest data later returns, so that the two logs have diverged. The history that the OSDs have wins.
/// If they have a map of the leader's that this monitor lacks, this monitor resets its state, as if it had lost its
/// disk. Otherwise it keeps its data and does not follow that leader.
/// </summary>
internal sealed class DivergentLogHandler(
    RaftNode node,
    StateFeed feed,
    LeaderGateway gateway,
    LeaderTracker leaders,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    private readonly LogThrottle _logThrottle = new();

    /// <summary>
    /// Watches for a leader whose log conflicts with this monitor's. This monitor resets itself if the OSDs have the
    /// leader's history, and otherwise logs advice for the administrator.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (!node.HasDiverged)
            {
                continue;
            }

            MonitorPeer? leader = node.Leader;
            if (leader is null || leader.Name == settings.Name)
            {
                continue;
            }

            // While the histories differ, this monitor must not help reelect that leader, and its own maps may be the
            // wrong ones.
            node.DenyVotesTo(leader);
            leaders.DisconnectSubscribers();

            // The leader confirms that it still leads before it replies. The OSDs keep copies of the maps, so they show
            // which of the two histories the cluster has actually used.
            ProbeReply? reply = await gateway.TryProbeAsync(leader, confirm: true, stop);
            if (OsdsConfirmLeaderHistory(leader, reply))
            {
                ResetAndRestart(leader);
            }
            else if (_logThrottle.ShouldLog(time))
            {
                MonitorLog.RaftLogDiverged(logger, leader.Name, GetAdvice(reply));
            }
        }
    }

    /// <summary>Whether the reply proves that the OSDs have the leader's history and not this monitor's.</summary>
    private bool OsdsConfirmLeaderHistory(MonitorPeer leader, ProbeReply? reply)
    {
        // The probe is forwarded to the current leader, which by now may be another monitor, or this one.
        if (reply is null || reply.Name != leader.Name)
        {
            return false;
        }

        return HistoryLossDetector.HasDiverged(feed.State, reply.HistoryLoss, reply.LatestConfirmedMap.ToMapVersion());
    }

    /// <summary>
    /// Moves this monitor's state aside, and restarts the process as a new monitor. It never returns.
    /// </summary>
    private void ResetAndRestart(MonitorPeer leader)
    {
        DateTimeOffset now = time.GetUtcNow();
        string backupPath = MonitorDirectory.Reset(settings.DataDirectory, settings.Fsid, settings.Name, now);
        MonitorLog.StateReset(logger, leader.Name, backupPath);

        CurrentProcess.Reexecute();
        throw new IOException("cannot restart the monitor process");
    }

    private static string GetAdvice(ProbeReply? reply)
    {
        string? leaderHistoryLoss = reply?.HistoryLoss;
        if (!string.IsNullOrEmpty(leaderHistoryLoss))
        {
            return $"Not resetting this monitor, because the leader's map history is incomplete: {leaderHistoryLoss}";
        }

        return "Cannot determine from the OSDs' maps which history is correct. "
            + "To re-add this monitor as a new member, stop it, "
            + "remove its data directory, and run 'cairn host add HOST --monitor'";
    }
}

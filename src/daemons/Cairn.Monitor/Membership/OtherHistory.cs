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
/// Handles a leader whose log has different entries in place of acknowledged ones. That happens when monitors continued from an older copy
/// of their data, and then the newest data comes back: the two logs have diverged. The history that the OSDs know wins. If they know a map
/// of the leader that this monitor lacks, this one starts afresh, as if it had lost its disk. Otherwise it keeps its data, and stays away
/// from that leader.
/// </summary>
internal sealed class OtherHistory(
    RaftNode node,
    StateFeed feed,
    LeaderGateway gateway,
    LeaderWatch leaders,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger)
{
    private static readonly TimeSpan Round = TimeSpan.FromMilliseconds(500);

    private readonly Reminder _told = new();

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(Round, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.IsRefuted && node.Leader is { } leader && leader.Name != settings.Name)
            {
                node.Distrust(leader);
                leaders.GiveUp();
                Judge(leader, await gateway.TryProbeAsync(leader, confirm: true, stop));
            }
        }
    }

    private void Judge(MonitorPeer leader, ProbeReply? reply)
    {
        // Check who answered: the question is forwarded to the current leader, which by now may be another monitor, or this one.
        if (reply?.Name == leader.Name && PastWitnesses.IsAgainst(feed.State, reply.PastLost, reply.Witnessed.ToPoint()))
        {
            string old = MonitorDirectory.BeginAnew(settings.DataDirectory, settings.Fsid, settings.Name, time.GetUtcNow());
            MonitorLog.BeginsAnew(logger, leader.Name, old);
            CurrentProcess.Reexecute();
            throw new IOException("the program could not be started anew");
        }

        if (_told.IsDue(time))
        {
            MonitorLog.Refuted(logger, leader.Name, reply?.PastLost is { Length: > 0 } lost
                ? $"This one keeps what it has, for {lost}"
                : "No OSD knows a map that only one of us has: to have this one go on as a new monitor, stop it and remove its folder, "
                    + "then use cairn-bootstrap-mon");
        }
    }
}

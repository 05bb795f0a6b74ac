using Cairn.Maps.Monitors;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Membership;

/// <summary>
/// Keeps the Raft membership in sync with the monitor map. A new monitor without state uses the membership that others
/// have reported.
/// </summary>
internal sealed class RaftMembershipUpdater(
    RaftNode node,
    MonitorMembership members,
    StateFeed feed,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan NewMonitorPollInterval = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);

    private readonly LogThrottle _unresolvedLogThrottle = new();

    /// <summary>Updates Raft's member list whenever the monitor map changes, until the monitor stops.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        while (true)
        {
            // The epoch is read before the membership, so that the wait below cannot miss a change in between.
            Maps.Epoch epoch = feed.State.Epoch;

            // A new monitor may have no state of its own, so it uses the membership that the others have reported.
            MonitorMap wanted = node.IsNew ? members.Newest : members.Local;
            if (wanted.Version != node.MembersVersion)
            {
                await ApplyMembershipAsync(wanted, stop);
            }
            else if (node.Unresolved.Any())
            {
                // Raft has the right members, but the host names of some of them do not resolve yet.
                await RetryUnresolvedMembersAsync(stop);
            }
            else if (node.IsNew)
            {
                // A report from another monitor does not advance the local epoch, so a new monitor has to poll.
                await Task.Delay(NewMonitorPollInterval, time, stop);
            }
            else
            {
                await feed.WaitForEpochAsync(epoch.Next, stop);
            }
        }
    }

    private async Task ApplyMembershipAsync(MonitorMap monitors, CancellationToken stop)
    {
        MonitorPeer[] peers = [.. monitors.Members.Select(MonitorPeer.From)];
        await node.SetMembersAsync(peers, monitors.Version, stop);

        string names = string.Join(", ", monitors.Members.Select(static member => member.Name));
        MonitorLog.MembershipChanged(logger, names, monitors.Version);
    }

    private async Task RetryUnresolvedMembersAsync(CancellationToken stop)
    {
        if (_unresolvedLogThrottle.ShouldLog(time))
        {
            string names = string.Join(", ", node.Unresolved.Select(static name => $"mon.{name}"));
            MonitorLog.MembersUnresolved(logger, names);
        }

        await Task.Delay(RetryDelay, time, stop);
        await node.RetryResolveAsync(stop);
    }
}

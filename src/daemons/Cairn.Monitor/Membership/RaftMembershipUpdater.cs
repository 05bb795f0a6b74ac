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

    public async Task RunAsync(CancellationToken stop)
    {
        while (true)
        {
            Maps.Epoch epoch = feed.State.Epoch;
            MonitorMap wanted = node.IsNew ? members.Newest : members.Local;
            if (wanted.Version != node.MembersVersion)
            {
                await ApplyMembershipAsync(wanted, stop);
            }
            else if (node.Unresolved.Any())
            {
                await RetryUnresolvedMembersAsync(stop);
            }
            else if (node.IsNew)
            {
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

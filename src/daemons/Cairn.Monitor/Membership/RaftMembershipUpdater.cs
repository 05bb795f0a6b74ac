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

    private readonly LogThrottle _unresolved = new();

    public async Task RunAsync(CancellationToken stop)
    {
        while (true)
        {
            Maps.Epoch epoch = feed.State.Epoch;
            MonitorMap wanted = node.IsNew ? members.Newest : members.Local;
            if (wanted.Version != node.MembersVersion)
            {
                await node.SetMembersAsync([.. wanted.Members.Select(MonitorPeer.From)], wanted.Version, stop);
                MonitorLog.MembershipChanged(
                    logger,
                    string.Join(", ", wanted.Members.Select(static m => m.Name)),
                    wanted.Version
                );
            }
            else if (node.Unresolved.Any())
            {
                if (_unresolved.ShouldLog(time))
                {
                    MonitorLog.MembersUnresolved(
                        logger,
                        string.Join(", ", node.Unresolved.Select(static name => $"mon.{name}"))
                    );
                }

                await Task.Delay(RetryDelay, time, stop);
                await node.RetryResolveAsync(stop);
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
}

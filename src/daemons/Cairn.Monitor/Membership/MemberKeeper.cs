using Cairn.Maps.Monitors;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Membership;

/// <summary>Keeps Raft's members in line with those in the state. A new monitor without state uses those that it has heard of.</summary>
internal sealed class MemberKeeper(RaftNode node, MemberDirectory members, StateFeed feed, TimeProvider time, ILogger logger)
{
    private static readonly TimeSpan NewRound = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(1);

    private readonly Reminder _unresolved = new();

    public async Task RunAsync(CancellationToken stop)
    {
        while (true)
        {
            Maps.Epoch epoch = feed.State.Epoch;
            MonitorMap wanted = node.IsNew ? members.Newest : members.Own;
            if (wanted.Version != node.MembersVersion)
            {
                await node.SetMembersAsync([.. wanted.Members.Select(MonitorPeer.Of)], wanted.Version, stop);
                MonitorLog.MembersAre(logger, string.Join(", ", wanted.Members.Select(static m => m.Name)), wanted.Version);
            }
            else if (node.Unresolved.Any())
            {
                if (_unresolved.IsDue(time))
                {
                    MonitorLog.MembersNotFound(logger, string.Join(", ", node.Unresolved.Select(static name => $"mon.{name}")));
                }

                await Task.Delay(RetryPause, time, stop);
                await node.ResolveAgainAsync(stop);
            }
            else if (node.IsNew)
            {
                await Task.Delay(NewRound, time, stop);
            }
            else
            {
                await feed.WaitForAsync(epoch.Next, stop);
            }
        }
    }
}

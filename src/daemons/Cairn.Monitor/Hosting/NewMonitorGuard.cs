using Cairn.Messaging.Wire;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Prevents a new monitor from becoming the leader until it has caught up, and from voting for a monitor that may be
/// behind. Otherwise, if two of three monitors lost their disks, they would outvote the only one that has the map and
/// reinitialize the cluster. A single one could help elect a leader that lacks entries which only the failed leader and
/// the lost disk had.
/// </summary>
internal sealed class NewMonitorGuard(
    RaftNode node,
    LeaderGateway gateway,
    MonitorMembership members,
    ClusterBootstrapGuard clusterBootstrapGuard,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(50);

    /// <summary>
    /// The poll interval for a monitor that is not a member yet. It may have to wait until an administrator adds it.
    /// </summary>
    private static readonly TimeSpan NonMemberPollInterval = TimeSpan.FromSeconds(1);

    /// <summary>The delay before warning about unreachable monitors, which may just be starting later.</summary>
    private static readonly TimeSpan WarningDelay = TimeSpan.FromSeconds(5);

    private readonly long _since = time.GetTimestamp();
    private bool _hasWarned;

    public async Task RunAsync(CancellationToken stop)
    {
        if (!MonitorDirectory.IsNewMonitor(settings.DataDirectory))
        {
            return;
        }

        long? committed = 0;
        if (members.Members.Count == 1 && node.IsMember)
        {
            await clusterBootstrapGuard.WaitForMapAsync(stop); // A single monitor is already the leader.
        }
        else
        {
            committed = await QueryCommitIndexAsync(null, stop);
        }

        while (!(node.LastEntryIndex >= committed && node.IsMember && node.MembersVersion == members.Local.Version))
        {
            await Task.Delay(node.IsMember ? PollInterval : NonMemberPollInterval, time, stop);
            committed = await QueryCommitIndexAsync(committed, stop);
        }

        MonitorDirectory.ClearNewMonitorMarker(settings.DataDirectory);
        await node.EnableElectionsAsync(stop);
        MonitorLog.CaughtUp(logger, settings.Name);
    }

    /// <param name="committed">The index that the leader reported earlier, if any.</param>
    /// <returns>
    /// The index of the last committed log entry, 0 if the cluster does not exist yet, or null if it cannot be
    /// determined.
    /// </returns>
    private async Task<long?> QueryCommitIndexAsync(long? committed, CancellationToken stop)
    {
        if (node.Leader is not { } leader)
        {
            return await ProbePeersAndRestrictVotesAsync(stop);
        }

        return committed
            ?? (
                await gateway.TryProbeAsync(leader, confirm: true, stop) is { Committed: > 0 } reply
                    ? (long)reply.Committed
                    : null
            );
    }

    /// <summary>
    /// Decides which candidates to vote for. If the others have a quorum without this monitor, it abstains. Otherwise,
    /// as when a second monitor joins the first, it votes for those with the newest log. It first waits for enough
    /// replies that one of them must have every acknowledged entry.
    /// </summary>
    private async Task<long?> ProbePeersAndRestrictVotesAsync(CancellationToken stop)
    {
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(others.Select(o => gateway.TryProbeAsync(o, confirm: false, stop)));
        ProbeReply[] received = [.. replies.OfType<ProbeReply>()];
        Array.ForEach(received, members.UpdateFromProbe);
        ProbeReply[] established = [.. received.Where(static r => !r.IsNew)];
        int all = members.Members.Count;
        if (received.Length > 0 && (received.Length == others.Length || established.Length >= all - (all / 2)))
        {
            (ulong, ulong) newest = received.Max(GetLastLogPosition);
            // A monitor that is behind may always be the first candidate. Abstaining occasionally gives the newest one
            // a chance.
            bool isNeeded =
                established.Length <= all / 2
                && (established.All(r => GetLastLogPosition(r) == newest) || Random.Shared.Next(2) == 0);
            node.RestrictVotesTo(
                others.Where((_, i) => isNeeded && replies[i] is { } reply && GetLastLogPosition(reply) == newest)
            );
        }

        if (received.Length < others.Length)
        {
            if (!_hasWarned && time.GetElapsedTime(_since) > WarningDelay)
            {
                _hasWarned = true;
                string unreachable = string.Join(
                    ", ",
                    others.Where((_, i) => replies[i] is null).Select(static o => $"mon.{o.Name}")
                );
                MonitorLog.WaitingForPeers(
                    logger,
                    unreachable,
                    MonitorDirectory.GetNewMonitorMarkerPath(settings.DataDirectory)
                );
            }

            return null;
        }

        return
            node.LastEntryIndex == 0
            && received.All(static r => r is { LastEntry: 0, Epoch: 0 })
            && clusterBootstrapGuard.IsBootstrapAllowed(received)
            ? 0
            : null;
    }

    private static (ulong Term, ulong Index) GetLastLogPosition(ProbeReply reply) => (reply.LastTerm, reply.LastEntry);
}

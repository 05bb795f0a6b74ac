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
/// <remarks>
/// A marker file in the data directory records that the monitor is new. It is removed only after the monitor has caught
/// up, so a monitor that restarts earlier is restricted again.
/// </remarks>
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

    private readonly long _startedAt = time.GetTimestamp();
    private bool _hasWarned;

    /// <summary>
    /// If this monitor is new, waits until it has caught up with the cluster, and then lets it take part in elections.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        if (!MonitorDirectory.IsNewMonitor(settings.DataDirectory))
        {
            return;
        }

        await WaitUntilCaughtUpAsync(stop);

        MonitorDirectory.ClearNewMonitorMarker(settings.DataDirectory);
        await node.EnableElectionsAsync(stop);
        MonitorLog.CaughtUp(logger, settings.Name);
    }

    /// <summary>Polls until this monitor is a member and has the entries that the cluster had committed.</summary>
    private async Task WaitUntilCaughtUpAsync(CancellationToken stop)
    {
        // This is the log index that the monitor must reach: 0 if there is nothing to fetch, and null while it is
        // unknown. Each poll passes it back to the query, which keeps a known index while there is a leader.
        long? targetIndex;
        if (members.Members.Count == 1 && node.IsMember)
        {
            // A single monitor is already the leader, and has no other log to catch up with.
            await clusterBootstrapGuard.WaitForMapAsync(stop);
            targetIndex = 0;
        }
        else
        {
            targetIndex = await QueryCommitIndexAsync(knownIndex: null, stop);
        }

        while (!HasCaughtUp(targetIndex))
        {
            TimeSpan interval = node.IsMember ? PollInterval : NonMemberPollInterval;
            await Task.Delay(interval, time, stop);
            targetIndex = await QueryCommitIndexAsync(targetIndex, stop);
        }
    }

    /// <summary>Whether this monitor has all committed entries, and Raft uses a membership that includes it.</summary>
    /// <param name="commitIndex">The cluster's commit index, or null if it is unknown.</param>
    private bool HasCaughtUp(long? commitIndex)
    {
        if (commitIndex is null || node.LastEntryIndex < commitIndex.Value)
        {
            return false;
        }

        return node.IsMember && node.MembersVersion == members.Local.Version;
    }

    /// <summary>Determines up to which log entry this monitor must catch up.</summary>
    /// <param name="knownIndex">The index that the leader reported earlier, if any.</param>
    /// <returns>
    /// The index of the last committed log entry, 0 if the cluster does not exist yet, or null if it cannot be
    /// determined.
    /// </returns>
    private async Task<long?> QueryCommitIndexAsync(long? knownIndex, CancellationToken stop)
    {
        MonitorPeer? leader = node.Leader;
        if (leader is null)
        {
            // Without a leader, the index is known only if all monitors confirm that the cluster does not exist yet.
            // Their replies also determine which candidates this monitor may vote for.
            bool isNewCluster = await ProbePeersAndRestrictVotesAsync(stop);
            return isNewCluster ? 0 : null;
        }

        // The first answer is kept, so that the target does not move while this monitor catches up.
        if (knownIndex is not null)
        {
            return knownIndex;
        }

        // The leader first confirms that it still leads. If it knows of no committed entry yet, the caller asks again.
        ProbeReply? reply = await gateway.TryProbeAsync(leader, confirm: true, stop);
        if (reply is null || reply.Committed == 0)
        {
            return null;
        }

        return (long)reply.Committed;
    }

    /// <summary>
    /// Queries the other monitors while there is no leader. Their replies decide two things: which candidates this new
    /// monitor may vote for, and whether the cluster may be created.
    /// </summary>
    /// <returns>Whether all monitors confirm that the cluster is yet to be created.</returns>
    private async Task<bool> ProbePeersAndRestrictVotesAsync(CancellationToken stop)
    {
        // The probes ask for no confirmation of leadership, so any monitor can answer them.
        MonitorPeer[] others = [.. members.Others];
        ProbeReply?[] replies = await Task.WhenAll(others.Select(o => gateway.TryProbeAsync(o, confirm: false, stop)));
        ProbeReply[] received = [.. replies.OfType<ProbeReply>()];
        foreach (ProbeReply reply in received)
        {
            members.UpdateFromProbe(reply);
        }

        RestrictVotes(others, replies);

        // A monitor that did not reply may have the cluster's state.
        if (received.Length < others.Length)
        {
            WarnAboutUnreachablePeers(others, replies);
            return false;
        }

        bool areAllLogsEmpty =
            node.LastEntryIndex == 0 && received.All(static reply => reply is { LastEntry: 0, Epoch: 0 });
        if (!areAllLogsEmpty)
        {
            return false;
        }

        // Empty logs could also mean that all disks were lost, so an administrator must have declared the cluster new.
        return clusterBootstrapGuard.IsBootstrapAllowed(received);
    }

    /// <summary>
    /// Decides which candidates this monitor may vote for while it is new. A new monitor may have lost its disk, so its
    /// own log cannot show whether a candidate has every committed entry. The logs of established monitors can.
    /// </summary>
    /// <param name="others">The other members.</param>
    /// <param name="replies">The reply of each of them, or null if it did not respond.</param>
    private void RestrictVotes(MonitorPeer[] others, ProbeReply?[] replies)
    {
        ProbeReply[] received = [.. replies.OfType<ProbeReply>()];
        int establishedCount = received.Count(static reply => !reply.IsNew);
        int memberCount = members.Members.Count;

        // A decision needs replies that cover every surviving committed entry. Committing takes a majority, so that
        // holds unless the silent and new members (including this one) form a majority. It also holds if all have
        // replied, because then no other log exists.
        bool haveAllReplied = received.Length == others.Length;
        int silentOrNewCount = memberCount - establishedCount;
        bool hasEnoughReplies = haveAllReplied || !IsMajority(silentOrNewCount, memberCount);
        if (received.Length == 0 || !hasEnoughReplies)
        {
            return; // The previous restriction stays in effect.
        }

        if (IsMajority(establishedCount, memberCount))
        {
            // The established monitors can elect a leader safely without this one.
            Abstain();
            return;
        }

        // This monitor's vote is needed, as when a second monitor joins the first.
        VoteForNewestLogs(others, replies);
    }

    private static bool IsMajority(int count, int memberCount) => count > memberCount / 2;

    /// <summary>
    /// Lets this monitor vote only for the monitors whose logs end at the newest position. While there is no leader,
    /// this is decided again after every poll.
    /// </summary>
    private void VoteForNewestLogs(MonitorPeer[] others, ProbeReply?[] replies)
    {
        ProbeReply[] received = [.. replies.OfType<ProbeReply>()];
        (ulong Term, ulong Index) newest = received.Max(GetLastLogPosition);

        // Unless this monitor abstains, it still grants pre-votes to a monitor that is behind, whose futile elections
        // can keep the newest one from ever standing. A coin toss breaks that cycle. New monitors never stand.
        bool isAnyCandidateBehind = received.Any(reply => !reply.IsNew && GetLastLogPosition(reply) != newest);
        if (isAnyCandidateBehind && TossCoin())
        {
            Abstain();
            return;
        }

        node.RestrictVotesTo(FindPeersAt(newest, others, replies));
    }

    private static bool TossCoin() => Random.Shared.Next(2) != 0;

    /// <summary>Returns the monitors that have replied that their log ends at this position.</summary>
    private static List<MonitorPeer> FindPeersAt(
        (ulong Term, ulong Index) position,
        MonitorPeer[] others,
        ProbeReply?[] replies
    )
    {
        List<MonitorPeer> peers = [];
        foreach ((MonitorPeer peer, ProbeReply? reply) in others.Zip(replies))
        {
            if (reply is not null && GetLastLogPosition(reply) == position)
            {
                peers.Add(peer);
            }
        }

        return peers;
    }

    private void Abstain() => node.RestrictVotesTo([]);

    /// <summary>Logs which monitors did not reply, once, after <see cref="WarningDelay"/>.</summary>
    private void WarnAboutUnreachablePeers(MonitorPeer[] others, ProbeReply?[] replies)
    {
        if (_hasWarned || time.GetElapsedTime(_startedAt) <= WarningDelay)
        {
            return;
        }

        _hasWarned = true;
        IEnumerable<MonitorPeer> unreachable = others.Where((_, i) => replies[i] is null);
        string names = string.Join(", ", unreachable.Select(static peer => $"mon.{peer.Name}"));
        string markerPath = MonitorDirectory.GetNewMonitorMarkerPath(settings.DataDirectory);
        MonitorLog.WaitingForPeers(logger, names, markerPath);
    }

    private static (ulong Term, ulong Index) GetLastLogPosition(ProbeReply reply) => (reply.LastTerm, reply.LastEntry);
}

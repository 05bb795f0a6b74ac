using Cairn.Hosting;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Membership;

/// <summary>
/// Handles a monitor that has no leader, by querying the others for the current membership. A joining monitor fetches
/// their applied state, so that it is useful as soon as it becomes a member. A monitor that was removed or replaced, or
/// whose join was canceled, exits.
/// </summary>
internal sealed class MembershipProber(
    RaftNode node,
    MonitorMembership members,
    LeaderGateway gateway,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger,
    Action<ErrorCode, string> exit
)
{
    /// <summary>The maximum number of entries that a joining monitor can be behind when it is admitted.</summary>
    public const ulong MaxLag = 1000;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    private string _lastWarning = "";

    /// <summary>Whether a monitor map has listed this monitor as joining since the process started.</summary>
    private bool _wasJoining;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.Leader is null || !node.IsMember || members.IsExcluded)
            {
                await CheckMembershipAsync(stop);
            }
        }
    }

    /// <summary>
    /// Queries the other monitors, and acts if the newest monitor map does not list this one as a member: a joining
    /// monitor fetches the state, one that was removed or replaced exits, and any other logs a warning.
    /// </summary>
    private async Task CheckMembershipAsync(CancellationToken stop)
    {
        MonitorPeer[] peers = [.. members.KnownPeers];
        ProbeReply?[] replies = await ProbeAndUpdateMembershipAsync(peers, stop);

        MonitorMap newest = members.Newest;
        MonitorEntry self = members.Self.ToEntry();
        bool isMembershipKnown = newest.Version != 0;
        bool isListedAsMember = newest.FindMember(settings.Name) == self;
        if (!isMembershipKnown || isListedAsMember)
        {
            return;
        }

        await HandleNonMemberAsync(newest, self, peers, replies, stop);
    }

    /// <summary>
    /// Handles this monitor's absence from the members of the newest map. If it is joining, it fetches the state.
    /// Otherwise it exits or logs a warning.
    /// </summary>
    private async Task HandleNonMemberAsync(
        MonitorMap newest,
        MonitorEntry self,
        MonitorPeer[] peers,
        ProbeReply?[] replies,
        CancellationToken stop
    )
    {
        // A monitor is listed as joining between being added and becoming a member. If it is still new, such an entry
        // in its own older map proves that it was added, even if the newest map has dropped the entry.
        bool isJoiningInOwnState = node.IsNew && members.Local.FindJoining(settings.Name) == self;
        bool isJoiningInNewestMap = newest.FindJoining(settings.Name) == self;
        if (isJoiningInOwnState || isJoiningInNewestMap)
        {
            // If the entry disappears later, this flag makes ExitOrWarn exit instead of waiting to be added.
            _wasJoining = true;
        }

        if (isJoiningInNewestMap)
        {
            await FetchStateIfBehindAsync(peers, replies, stop);
            return;
        }

        ExitOrWarn(newest, self, replies);
    }

    /// <summary>Queries monitors, and records the membership that they report.</summary>
    private async Task<ProbeReply?[]> ProbeAndUpdateMembershipAsync(MonitorPeer[] peers, CancellationToken stop)
    {
        ProbeReply?[] replies = await Task.WhenAll(peers.Select(m => gateway.TryProbeAsync(m, confirm: false, stop)));
        foreach (ProbeReply reply in replies.OfType<ProbeReply>())
        {
            members.UpdateFromProbe(reply);
        }

        return replies;
    }

    /// <summary>
    /// Handles a monitor that the newest map does not list at its current address. It exits if it was removed or
    /// replaced, and otherwise logs what the administrator has to do.
    /// </summary>
    private void ExitOrWarn(MonitorMap newest, MonitorEntry self, ProbeReply?[] replies)
    {
        MonitorEntry? entryAtOtherAddress = FindEntryWithOwnName(newest);
        if (entryAtOtherAddress is null)
        {
            HandleNotListed(newest, self);
            return;
        }

        MonitorEntry? entryInOwnState = members.Local.FindMember(settings.Name);
        if (WasReplaced(entryInOwnState, self))
        {
            ExitAsReplaced(entryAtOtherAddress, self);
            return;
        }

        // This monitor's address has changed, and the map still has the old one.
        bool hasQuorum = replies.Any(static reply => reply is { HasLeader: true });
        WarnAboutAddressMismatch(entryAtOtherAddress, self, hasQuorum);
    }

    /// <summary>Returns the entry that has this monitor's name, at any address, or null if there is none.</summary>
    private MonitorEntry? FindEntryWithOwnName(MonitorMap monitors)
    {
        MonitorEntry? member = monitors.FindMember(settings.Name);
        if (member is null && !node.IsNew)
        {
            // While a monitor moves to another address, it is briefly listed only as joining.
            return monitors.FindJoining(settings.Name);
        }

        return member;
    }

    /// <summary>
    /// Given that the newest map lists this monitor's name at another address, determines whether another monitor has
    /// taken its place. If not, the map has yet to learn of this monitor's address.
    /// </summary>
    /// <param name="stored">The member with this monitor's name in its own state, if any.</param>
    /// <param name="self">This monitor, with the addresses that it listens on.</param>
    private bool WasReplaced(MonitorEntry? stored, MonitorEntry self)
    {
        if (_wasJoining)
        {
            return true;
        }

        if (node.IsNew)
        {
            return false;
        }

        return stored is null || stored == self;
    }

    private void ExitAsReplaced(MonitorEntry replacement, MonitorEntry self)
    {
        exit(
            ErrorCode.MonitorRemoved,
            $"mon.{settings.Name} is now at {replacement.Address}, "
                + $"so this monitor at {self.Address} is no longer part of the cluster; "
                + $"disable its service and delete its data directory {settings.DataDirectory}"
        );
    }

    private void WarnAboutAddressMismatch(MonitorEntry listed, MonitorEntry self, bool hasQuorum)
    {
        string advice = hasQuorum
            ? $"run 'cairn mon replace {settings.Name} {self.Address}' to update the address"
            : $"there is no quorum that could update the map; {QuorumProbeResult.ChangedAddressesAdvice}";
        WarnOnce(
            $"the monitor map lists mon.{settings.Name} at {listed.Address}, "
                + $"but it is listening on {self.Address}; {advice}"
        );
    }

    /// <summary>
    /// Handles a map that does not list this monitor. A new monitor that was never added keeps waiting. The process
    /// exits if the monitor's join was canceled, or if it was a member and has been removed.
    /// </summary>
    private void HandleNotListed(MonitorMap newest, MonitorEntry self)
    {
        bool wasNeverListed = node.IsNew && !_wasJoining;
        if (wasNeverListed)
        {
            WarnOnce(
                $"mon.{settings.Name} is not in the monitor map; "
                    + $"run 'cairn mon add {settings.Name} {self.Address}' to add it"
            );
            return;
        }

        string whatHappened = node.IsNew ? "is no longer joining" : "was removed from";
        string memberNames = string.Join(", ", newest.Members.Select(static member => member.Name));
        exit(
            ErrorCode.MonitorRemoved,
            $"mon.{settings.Name} {whatHappened} the cluster (current monitors: {memberNames}); "
                + $"delete its data directory {settings.DataDirectory}; "
                + $"you can then re-add it with 'cairn auth issue mon.{settings.Name}' "
                + $"and 'cairn mon add {settings.Name} {self.Address}'"
        );
    }

    /// <summary>
    /// Fetches the leader's state if this joining monitor has none, or lags by over half of the limit.
    /// </summary>
    /// <param name="peers">The monitors that were probed.</param>
    /// <param name="replies">The reply of each of them, or null if it did not respond.</param>
    /// <param name="stop">Cancels the fetch.</param>
    private async Task FetchStateIfBehindAsync(MonitorPeer[] peers, ProbeReply?[] replies, CancellationToken stop)
    {
        int leaderIndex = Array.FindIndex(replies, static reply => reply is { IsLeader: true });
        if (leaderIndex < 0)
        {
            return;
        }

        ProbeReply leaderReply = replies[leaderIndex]!;
        bool isFarBehind = leaderReply.Committed > (ulong)node.LastEntryIndex + (MaxLag / 2);
        bool isEmpty = node.LastEntryIndex == 0;
        if (!isFarBehind && !isEmpty)
        {
            return;
        }

        if (!members.MayFetchState(node.IsNew || isEmpty))
        {
            WarnOnce(
                $"mon.{settings.Name} is reported as joining, but is too far behind to be admitted with its present data; "
                    + $"if you have added it again, delete its data directory {settings.DataDirectory}, and set it up again"
            );
            return;
        }

        // A peer from mon_host is known only by its address, so the name is taken from the reply.
        MonitorPeer leader = peers[leaderIndex] with { Name = leaderReply.Name };
        await FetchStateAsync(leader, stop);
    }

    /// <summary>Downloads the leader's applied state, and installs it as a snapshot.</summary>
    private async Task FetchStateAsync(MonitorPeer leader, CancellationToken stop)
    {
        try
        {
            using AsyncServerStreamingCall<StatePart> call = gateway
                .GetClient(leader)
                .GetState(new GetStateRequest(), cancellationToken: stop);
            using MemoryStream snapshot = new();

            // Only the first part carries the snapshot's log index and term.
            StatePart? firstPart = null;
            await foreach (StatePart part in call.ResponseStream.ReadAllAsync(stop))
            {
                firstPart ??= part;
                part.Data.WriteTo(snapshot);
            }

            if (firstPart is not null)
            {
                await node.InstallSnapshotAsync(snapshot.ToArray(), (long)firstPart.Index, (long)firstPart.Term, stop);
                MonitorLog.StateFetched(logger, leader.Name, (long)firstPart.Index);
            }
        }
        catch (RpcException e)
        {
            stop.ThrowIfCancellationRequested();
            WarnOnce($"cannot fetch the cluster state from mon.{leader.Name}: {e.Status.Detail}");
        }
    }

    /// <summary>Logs a warning, unless it is the same as the previous one.</summary>
    private void WarnOnce(string message)
    {
        if (message != _lastWarning)
        {
            _lastWarning = message;
            MonitorLog.MembershipWarning(logger, message);
        }
    }
}

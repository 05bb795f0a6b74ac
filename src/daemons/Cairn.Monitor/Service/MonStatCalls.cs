using Cairn.Hosting;
using Cairn.Maps.Monitors;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leading;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;

namespace Cairn.Monitor.Service;

/// <summary>Answers questions about the monitors themselves, even without a leader.</summary>
internal sealed class MonStatCalls(
    RaftNode node,
    StateFeed feed,
    MonitorSettings settings,
    MemberDirectory members,
    LeaderWatch leaders,
    ClusterClock clock,
    SelfReport self,
    PastWatch past)
{
    public MonStatReply MonStat()
    {
        MonitorState state = feed.State;
        MonitorPeer? leader = node.Leader;
        MonStatReply reply = new()
        {
            Leader = leader?.Name ?? "",
            Term = (ulong)node.Term,
            AnsweredBy = settings.Name,
            CommitIndex = (ulong)node.Machine.AppliedIndex,
            Epoch = state.Epoch.Value,
            OldestEpoch = state.History.Oldest.Value,
            ClockMs = clock.NowMs,
            LeaderSinceUnixMs = leader is null ? 0 : leaders.SinceUnixMs,
        };
        // Only the leader exchanges messages with all of them; another monitor vouches for itself and the leader.
        HashSet<string> inQuorum = leader is null ? []
            : node.IsLeader ? [.. node.InQuorum.Select(m => m.Name)]
            : [leader.Name, settings.Name];
        reply.Monitors.AddRange(members.Members.Select(m => new MonitorInfo
        {
            Name = m.Name,
            Address = m.Address.ToString(),
            RaftAddress = m.RaftAddress.ToString(),
            InQuorum = inQuorum.Contains(m.Name),
        }));
        reply.Monitors.AddRange(members.Newest.Joining.Select(static m => new MonitorInfo
        {
            Name = m.Name,
            Address = m.Address,
            RaftAddress = m.RaftAddress,
            Joining = true,
        }));
        return reply;
    }

    /// <summary>The leader's view, told by this monitor.</summary>
    public MonStatReply WithOwnName(MonStatReply leaders)
    {
        leaders.AnsweredBy = settings.Name;
        return leaders;
    }

    /// <summary>Like <see cref="Probe"/>, but first confirms that this monitor leads, so that its epoch is the newest.</summary>
    public async Task<ProbeReply> ProbeLeaderAsync(CancellationToken cancellationToken)
    {
        await node.ConfirmLeadAsync(cancellationToken);
        ProbeReply reply = Probe();
        reply.PastLost = await past.ObjectionAsync(cancellationToken) ?? "";
        reply.Witnessed = past.Witnessed is { } map ? new MapName { Epoch = map.Epoch.Value, Digest = map.Digest } : null;
        return reply;
    }

    /// <summary>As <see cref="Probe"/>, with the term of the last entry.</summary>
    public async Task<ProbeReply> ProbeLogAsync(CancellationToken cancellationToken)
    {
        (long term, long index) = await node.ReadEndAsync(cancellationToken);
        ProbeReply reply = Probe();
        reply.LastEntry = (ulong)index;
        reply.LastTerm = (ulong)term;
        reply.IsNew = node.IsNew;
        return reply;
    }

    private ProbeReply Probe() => new()
    {
        Fsid = WireGuid.Write(settings.Fsid),
        Name = settings.Name,
        HasLeader = node.Leader is not null,
        IsLeader = node.IsLeader,
        Epoch = feed.State.Epoch.Value,
        LastEntry = (ulong)node.LastEntry,
        Committed = (ulong)node.Committed,
        Usage = ProcessUsages.Now(),
        Rules = settings.RulesKnown,
        Version = ProgramVersion.Text,
        UnixMs = clock.WallMs,
        Stat = self.Describe(),
        Monitors = (members.Newest.Version > 0
            ? members.Newest
            : MonitorMap.Of(settings.Members.Select(static m => m.ToEntry()), version: 0)).ToWire(),
        MayFound = MonitorDirectory.MayFound(settings.DataDirectory),
    };
}

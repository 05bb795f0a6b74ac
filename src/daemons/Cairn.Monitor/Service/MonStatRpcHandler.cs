using Cairn.Hosting;
using Cairn.Maps.Monitors;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Security;

namespace Cairn.Monitor.Service;

/// <summary>Handles queries about the monitors themselves, even without a leader.</summary>
internal sealed class MonStatRpcHandler(
    RaftNode node,
    VoterTracker voters,
    StateFeed feed,
    MonitorSettings settings,
    MonitorMembership members,
    LeaderTracker leaders,
    QuorumLossRecorder quorumLoss,
    ClusterClock clock,
    MonitorStatCollector statCollector,
    MapHistoryGuard historyGuard,
    EntityIdentity identity
)
{
    /// <summary>Describes the leader, the members and the joining monitors, as this monitor sees them.</summary>
    public MonStatReply GetMonStat()
    {
        MonitorState state = feed.State;
        MonitorPeer? leader = node.Leader;
        MonStatReply reply = new()
        {
            Leader = leader?.Name ?? "",
            Term = (ulong)node.Term,
            AnsweredBy = settings.Name,
            CommitIndex = (ulong)node.StateMachine.AppliedIndex,
            Epoch = state.Epoch.Value,
            OldestEpoch = state.History.Oldest.Value,
            ClockMs = clock.NowMs,
            LeaderSinceUnixMs = leader is null ? 0 : leaders.SinceUnixMs,
        };

        HashSet<string> inQuorum = GetKnownQuorum(leader);
        foreach (MonitorPeer member in members.Members)
        {
            MonitorInfo info = new()
            {
                Name = member.Name,
                Address = member.Address.ToString(),
                RaftAddress = member.RaftAddress.ToString(),
                InQuorum = inQuorum.Contains(member.Name),
            };
            reply.Monitors.Add(info);
        }

        foreach (MonitorEntry joining in members.Newest.Joining)
        {
            MonitorInfo info = new()
            {
                Name = joining.Name,
                Address = joining.Address,
                RaftAddress = joining.RaftAddress,
                Joining = true,
            };
            reply.Monitors.Add(info);
        }

        return reply;
    }

    /// <summary>Returns the leader's reply, marked as answered by this monitor.</summary>
    public MonStatReply SetResponderName(MonStatReply leaderReply)
    {
        leaderReply.AnsweredBy = settings.Name;
        return leaderReply;
    }

    /// <summary>
    /// Like <see cref="BuildProbeReply"/>, but first confirms that this monitor is the leader, so that its epoch is the
    /// latest.
    /// </summary>
    public async Task<ProbeReply> HandleLeaderProbeAsync(CancellationToken cancellationToken)
    {
        await node.ConfirmLeadershipAsync(cancellationToken);
        ProbeReply reply = BuildProbeReply();
        reply.HistoryLoss = await historyGuard.GetRefusalReasonAsync(cancellationToken) ?? "";
        reply.HistoryConfirmed = historyGuard.IsConfirmedByMajority;
        if (historyGuard.LatestConfirmedMap is { } map)
        {
            reply.LatestConfirmedMap = new MapId { Epoch = map.Epoch.Value, Digest = map.Digest };
        }

        return reply;
    }

    /// <summary>Like <see cref="BuildProbeReply"/>, but includes the term of the last log entry.</summary>
    public async Task<ProbeReply> HandleProbeAsync(CancellationToken cancellationToken)
    {
        (long term, long index) = await node.ReadLastTermAndIndexAsync(cancellationToken);
        ProbeReply reply = BuildProbeReply();
        reply.LastEntry = (ulong)index;
        reply.LastTerm = (ulong)term;
        reply.IsNew = node.IsNew;
        reply.Leaderless = quorumLoss.GetLatestPeriod();
        reply.AdoptedCaVersion = identity.AdoptedCaVersion;
        reply.Stat.DivergedEpoch = node.HasDiverged ? reply.Epoch : 0;
        return reply;
    }

    /// <summary>Returns the names of the monitors that this monitor knows to be in quorum.</summary>
    private HashSet<string> GetKnownQuorum(MonitorPeer? leader)
    {
        if (leader is null)
        {
            return [];
        }

        if (node.IsLeader)
        {
            return [.. voters.InQuorum.Select(m => m.Name)];
        }

        // Only the leader communicates with all monitors. Any other monitor can only confirm itself and the leader.
        return [leader.Name, settings.Name];
    }

    /// <summary>
    /// Returns the newest member list, or the configuration file's while the map does not define one.
    /// </summary>
    private MonitorMap GetMemberList()
    {
        if (members.Newest.Version > 0)
        {
            return members.Newest;
        }

        return MonitorMap.Create(settings.Members.Select(static m => m.ToEntry()), version: 0);
    }

    private ProbeReply BuildProbeReply() =>
        new()
        {
            Fsid = WireGuid.Write(settings.Fsid),
            Name = settings.Name,
            HasLeader = node.Leader is not null,
            IsLeader = node.IsLeader,
            Epoch = feed.State.Epoch.Value,
            LastEntry = (ulong)node.LastEntryIndex,
            Committed = (ulong)node.CommitIndex,
            Usage = ProcessUsageSampler.Sample(),
            FeatureLevel = settings.SupportedFeatureLevel,
            Version = ReleaseVersion.Text,
            UnixMs = clock.WallMs,
            Stat = statCollector.Collect(),
            Monitors = GetMemberList().ToWire(),
            CanBootstrap = MonitorDirectory.CanBootstrap(settings.DataDirectory),
        };
}

using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps.Monitors;
using Cairn.Messaging;
using Cairn.Monitor.State;
using Cairn.Security;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using DotNext.Threading;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Raft;

/// <summary>This monitor's Raft node: DotNext's Raft over TLS, with a log that is flushed before it replies.</summary>
/// <remarks>
/// The membership is part of the monitors' state, and Raft's member list follows it after a change has been applied
/// (<see cref="SetMembersAsync"/>). Two rules make this safe: a monitor cannot win an election while its member list
/// lags, and a leader starts a membership change only after the previous one has taken effect.
/// </remarks>
internal sealed class RaftNode : ILeaderView, IAsyncDisposable
{
    /// <summary>
    /// The heartbeat interval, as a fraction of the election timeout that all monitors have in common.
    /// </summary>
    private const double HeartbeatFraction = 0.4;

    private static readonly TimeSpan DisconnectInterval = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan MembershipPollInterval = TimeSpan.FromMilliseconds(2);
    private static readonly TimeSpan HandoverTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan ResolveTimeout = TimeSpan.FromSeconds(1);

    private readonly DurableRaftLog _log;
    private readonly TimeProvider _time;
    private readonly RaftMembershipStorage _members;
    private readonly ReadBarrier _readBarrier;
    private readonly ElectionPacer _pacer;
    private readonly ConcurrentDictionary<EndPoint, long> _contactNumbers = new();
    private long _lastContactNumber;
    private volatile ImmutableDictionary<EndPoint, MonitorPeer> _peers;
    private CancellationTokenSource _leaderChange = new();
    private long _leaderTerm;
    private volatile uint _membersVersion;
    private volatile bool _isHandingOver;

    private RaftNode(
        DurableRaftLog log,
        RaftCluster cluster,
        ElectionPacer pacer,
        MonitorStateMachine machine,
        RaftMembershipStorage members,
        ImmutableDictionary<EndPoint, MonitorPeer> peers,
        TimeProvider time
    )
    {
        _log = log;
        _time = time;
        _pacer = pacer;
        _members = members;
        _readBarrier = new ReadBarrier(RunReadBarrierAsync, time);
        _peers = peers;
        _membersVersion = GetMembershipVersion(machine.State);
        Cluster = cluster;
        StateMachine = machine;
        log.CanBecomeLeader = () => !_isHandingOver && IsMembershipCurrent;
        log.RunElectionWrite = pacer.RunElectionWriteAsync;
        cluster.MemberAdded += (_, added) => OnMemberAdded(added.Member);
        cluster.MemberRemoved += (_, removed) => _contactNumbers.TryRemove(removed.Member.EndPoint, out long _);
        cluster.LeaderChanged += (_, leader) => OnLeaderChanged(leader);
    }

    /// <summary>Raised when the result of <see cref="GetContacts"/> may have changed.</summary>
    public event Action? ContactsChanged;

    public RaftCluster Cluster { get; }

    public MonitorStateMachine StateMachine { get; }

    public required RaftTls Tls { get; init; }

    public MonitorPeer? Leader => Cluster.Leader is { } leader ? FindPeer(leader) : null;

    public CancellationToken LeaderChangeToken => Volatile.Read(ref _leaderChange).Token;

    public bool IsLeader => Cluster.Leader is { IsRemote: false } && !Cluster.LeadershipToken.IsCancellationRequested;

    /// <summary>The current Raft term, or 0 if there has never been a leader.</summary>
    public long Term => ((IRaftCluster)Cluster).Term;

    /// <summary>
    /// The term in which this monitor is the leader, or 0 if it is not. Raft's own term runs ahead during a step-down,
    /// and an entry with that term would be mistaken for the next leader's.
    /// </summary>
    public long LeaderTerm => Volatile.Read(ref _leaderTerm);

    /// <summary>The index of the last log entry on this monitor's disk, or 0 if there has never been one.</summary>
    public long LastEntryIndex => _log.LastDurableIndex;

    /// <summary>The index of the last entry that is known to be on a majority of the monitors.</summary>
    public long CommitIndex => _log.LastCommittedEntryIndex;

    /// <summary>Whether Raft counts this monitor among its members.</summary>
    public bool IsMember => Cluster.Members.Any(static m => !m.IsRemote);

    /// <summary>The version of the membership that Raft uses.</summary>
    public uint MembersVersion => _membersVersion;

    /// <summary>
    /// The members whose host names currently do not resolve, for example because the name was removed with the host.
    /// They are treated as down; otherwise a quorum could not start without them.
    /// </summary>
    public IEnumerable<string> Unresolved =>
        _peers.Where(static p => IsPlaceholderAddress(p.Key)).Select(static p => p.Value.Name);

    /// <summary>
    /// Whether Raft uses the committed membership, as far as this monitor knows. Until it does, this monitor must not
    /// win an election, because two disjoint quorums may be possible.
    /// </summary>
    private bool IsMembershipCurrent =>
        _log.LastAppliedIndex >= _log.LastCommittedEntryIndex
        && _membersVersion == GetMembershipVersion(StateMachine.State);

    /// <summary>
    /// Recovers the state from the snapshot and the log, and creates a node that has not been started yet.
    /// </summary>
    public static async Task<RaftNode> CreateAsync(
        RaftSettings settings,
        EntityIdentity identity,
        MonitorStateMachine machine,
        ILoggerFactory logs,
        CancellationToken cancellationToken
    )
    {
        DurableRaftLog log = await RecoverLogAsync(settings, machine, cancellationToken);

        IReadOnlyList<MonitorPeer> members = GetMembersAtStartup(machine.State, settings);
        IPEndPoint self = await settings.Self.RaftAddress.ResolveAsync(cancellationToken);
        ImmutableDictionary<EndPoint, MonitorPeer> peers = await ResolvePeersAsync(
            members,
            identity.Time,
            cancellationToken
        );
        bool isOnlyMonitor = peers.Count == 1 && peers.ContainsKey(self);
        if (isOnlyMonitor)
        {
            // An election normally starts a new term (a numbered period of leadership), but a single monitor leads
            // without one. It advances the term here, or its entries could be mistaken for an earlier leader's.
            await log.SkipTermsOnceAsync(cancellationToken);
        }

        RaftMembershipStorage storage = new(peers.Keys);
        RaftTls tls = new(identity, settings.IsPeer);
        HandshakeLog handshakeLog = new("Raft", identity.Time, logs.CreateLogger("Cairn.Monitor"));
        RaftTransport transport = new(tls, handshakeLog, settings.UnclaimedConnectionLifetime, identity.Time)
        {
            MaxSilenceInRequest = settings.RequestTimeout,
        };

        RaftCluster.CustomTransportConfiguration configuration = CreateConfiguration(
            settings,
            members,
            self,
            transport,
            storage,
            logs
        );

        // AuditTrail is the Raft library's name for the persistent log.
        RaftCluster cluster = new(configuration) { AuditTrail = log };
        ElectionPacer pacer = new(cluster, transport, settings, identity.Time);
        return new RaftNode(log, cluster, pacer, machine, storage, peers, identity.Time) { Tls = tls };
    }

    /// <summary>Configures the Raft library's transport, membership storage and timeouts.</summary>
    private static RaftCluster.CustomTransportConfiguration CreateConfiguration(
        RaftSettings settings,
        IReadOnlyList<MonitorPeer> members,
        IPEndPoint self,
        RaftTransport transport,
        RaftMembershipStorage storage,
        ILoggerFactory logs
    )
    {
        (int lowerTimeoutMs, int upperTimeoutMs) = settings.GetElectionTimeoutRange(members);
        return new RaftCluster.CustomTransportConfiguration(self, transport, transport)
        {
            ColdStart = false,
            // A new monitor does not stand for election until it has caught up with the others.
            Standby = settings.IsNew && members.Count > 1,
            LowerElectionTimeout = lowerTimeoutMs,
            UpperElectionTimeout = upperTimeoutMs,
            // The threshold is relative to this monitor's own timeout. It is scaled so that all monitors get the same
            // heartbeat interval.
            HeartbeatThreshold = HeartbeatFraction * settings.ElectionTimeoutMs / lowerTimeoutMs,
            // A leader sends no heartbeats while it waits for a quorum to save its entries. A follower with a faster
            // disk then times out, and must not depose it.
            AggressiveLeaderStickiness = true,
            // This also limits the requests that this monitor serves. The pacer sets the limit for those that it sends.
            RequestTimeout = settings.SlowRequestTimeout,
            ConnectTimeout = settings.ConnectTimeout,
            ConfigurationStorage = storage,
            LoggerFactory = logs,
        };
    }

    /// <summary>Restores the snapshot, opens the log, and applies the entries that are known to be committed.</summary>
    private static async Task<DurableRaftLog> RecoverLogAsync(
        RaftSettings settings,
        MonitorStateMachine machine,
        CancellationToken cancellationToken
    )
    {
        await machine.RestoreAsync(cancellationToken);
        DurableRaftLog log = await DurableRaftLog.OpenAsync(settings.Directory, machine, cancellationToken);

        // A new monitor starts with no candidates to vote for. Null allows any candidate.
        log.Candidates = settings.IsNew ? new HashSet<ClusterMemberId>() : null;
        await log.CommitUpToLastMembershipChangeAsync(cancellationToken);
        return log;
    }

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        await Cluster.StartAsync(cancellationToken);
        foreach (RaftClusterMember member in Cluster.Members)
        {
            OnMemberAdded(member);
        }
    }

    /// <summary>
    /// Returns a contact for each monitor that the leader replicates to, including itself. Valid only on the leader.
    /// </summary>
    public RaftContact[] GetContacts()
    {
        List<RaftContact> contacts = [];
        foreach (RaftClusterMember member in Cluster.Members.Where(IsSelfOrAvailable))
        {
            MonitorPeer? peer = FindPeer(member);
            if (peer is not null)
            {
                long number = _contactNumbers.GetValueOrDefault(member.EndPoint);
                contacts.Add(new RaftContact(peer, LeaderTerm, number));
            }
        }

        return [.. contacts];
    }

    /// <summary>
    /// Throws the failure that stops the log, such as a lack of space for a snapshot. Raft itself would keep running
    /// while this monitor applied no more entries.
    /// </summary>
    public async Task WatchForLogFailureAsync(CancellationToken stop)
    {
        try
        {
            await _log.WaitForApplyAsync(long.MaxValue, stop);
        }
        catch (ObjectDisposedException)
        {
            // The log was disposed because another component failed to start.
        }
    }

    /// <summary>
    /// Periodically closes connections to the leader. One is left open if this monitor requested votes while the leader
    /// was merely slow. If that leader later hung, the next election would wait for it until
    /// its request timed out.
    /// </summary>
    public async Task CloseLeaderConnectionsAsync(CancellationToken stop)
    {
        while (true)
        {
            await Task.Delay(DisconnectInterval, _time, stop);
            if (Cluster.Leader is { IsRemote: true } leader)
            {
                await DisconnectAsync(leader);
            }
        }
    }

    /// <summary>
    /// Closes the connections to monitors whose certificates the map has revoked. Raft itself closes those of removed
    /// members.
    /// </summary>
    public async Task DisconnectRevokedPeersAsync(Maps.OsdMap map)
    {
        List<EntityName> revoked = Tls.CloseRevokedConnections(map);
        string[] revokedMembers =
        [
            .. revoked.Select(static entity => entity.Id).Where(name => map.Monitors.FindMember(name) is not null),
        ];
        foreach (RaftClusterMember member in Cluster.Members)
        {
            string? name = FindPeer(member)?.Name;
            if (revokedMembers.Contains(name))
            {
                await DisconnectAsync(member);
            }
        }
    }

    /// <summary>
    /// Reads the term and index of the last log entry on this monitor's disk. Both are 0 if there has never been one.
    /// </summary>
    public ValueTask<(long Term, long Index)> ReadLastTermAndIndexAsync(CancellationToken cancellationToken) =>
        _log.ReadLastTermAndIndexAsync(cancellationToken);

    /// <summary>
    /// Whether this monitor has not yet received the cluster's state since its data directory was created.
    /// </summary>
    public bool IsNew => _log.Candidates is not null;

    /// <summary>Sets the candidates that a new monitor can vote for. Until this is called, it abstains.</summary>
    public void RestrictVotesTo(IEnumerable<MonitorPeer> candidates) => _log.Candidates = GetMemberIds(candidates);

    /// <summary>Whether the leader's log conflicts with entries that this monitor knows to be acknowledged.</summary>
    public bool HasDiverged => _log.HasDiverged;

    /// <summary>Denies a monitor votes until this one becomes the leader or follows another.</summary>
    public void DenyVotesTo(MonitorPeer peer) => _log.DeniedCandidates = GetMemberIds([peer]);

    /// <summary>Allows a new monitor to stand for election and to vote normally.</summary>
    public async Task EnableElectionsAsync(CancellationToken cancellationToken)
    {
        _log.Candidates = null;
        await Cluster.RevertToNormalModeAsync(cancellationToken);
    }

    /// <summary>Sets the Raft membership, and waits until it takes effect.</summary>
    public async Task SetMembersAsync(
        IReadOnlyList<MonitorPeer> members,
        uint version,
        CancellationToken cancellationToken
    )
    {
        ImmutableDictionary<EndPoint, MonitorPeer> peers = await ResolvePeersAsync(members, _time, cancellationToken);
        if (!MatchesRaftMembership(peers))
        {
            // The old members stay known until the change takes effect, because Raft still communicates with them.
            _peers = _peers.SetItems(peers);

            // Raft applies the new list in the background, so this method polls until it has done so.
            await _members.SetAsync(peers.Keys, cancellationToken);
            while (!MatchesRaftMembership(peers))
            {
                await Task.Delay(MembershipPollInterval, _time, cancellationToken);
            }
        }

        _peers = peers;
        _membersVersion = version;
        ContactsChanged?.Invoke();
    }

    /// <summary>Tries again to resolve the addresses of the <see cref="Unresolved"/> members.</summary>
    public Task RetryResolveAsync(CancellationToken cancellationToken) =>
        SetMembersAsync([.. _peers.Values], _membersVersion, cancellationToken);

    /// <summary>
    /// Waits until this leader has applied its entire log and its quorum is based on the latest membership. Only then
    /// can the next membership change begin. The quorums before and after a single change always overlap, but after
    /// several they may not.
    /// </summary>
    /// <exception cref="NotRaftLeaderException">This monitor is not the leader, or has no quorum.</exception>
    public async Task WaitForStableMembershipAsync(CancellationToken cancellationToken)
    {
        do
        {
            await ConfirmLeadershipAsync(cancellationToken);
            while (!IsMembershipCurrent)
            {
                await Task.Delay(MembershipPollInterval, _time, cancellationToken);
            }

            // A round of replication that was in flight may still have gone to the previous members.
            await ConfirmLeadershipAsync(cancellationToken);
        } while (!IsMembershipCurrent || _log.LastAppliedIndex < _log.LastEntryIndex);
    }

    /// <summary>
    /// Steps down, and waits until another monitor is the leader. This precedes the removal of the leader, which could
    /// not notify the others of the commit once it had removed itself.
    /// </summary>
    public async Task TransferLeadershipAsync(CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(HandoverTimeout, _time, cancellationToken);

        // This flag keeps this monitor from winning the election that follows.
        _isHandingOver = true;
        try
        {
            if (IsLeader)
            {
                await ((ICluster)Cluster).ResignAsync(limit.Token);
            }

            while (Cluster.Leader is not { IsRemote: true })
            {
                await Task.Delay(MembershipPollInterval, _time, limit.Token);
            }
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw new NotRaftLeaderException("no other monitor took over as the leader");
        }
        finally
        {
            _isHandingOver = false;
        }
    }

    /// <summary>Installs a snapshot of another monitor's state, instead of replaying the entire log.</summary>
    public async Task InstallSnapshotAsync(byte[] snapshot, long index, long term, CancellationToken cancellationToken)
    {
        IPersistentState log = _log;
        await log.AppendAsync(BufferedLogEntry.FromSnapshot(snapshot, term), index, cancellationToken);
    }

    /// <summary>
    /// Confirms that this monitor is the leader and has applied everything that was acknowledged before the call.
    /// </summary>
    /// <exception cref="NotRaftLeaderException">This monitor is not the leader, or has no quorum.</exception>
    public Task ConfirmLeadershipAsync(CancellationToken cancellationToken) =>
        _readBarrier.PassNowAsync().WaitAsync(cancellationToken);

    /// <summary>
    /// Does the same as <see cref="ConfirmLeadershipAsync"/> for a periodic heartbeat, which can wait briefly for
    /// others to share the cost.
    /// </summary>
    public Task ConfirmLeadershipSoonAsync(CancellationToken cancellationToken) =>
        _readBarrier.PassSoonAsync().WaitAsync(cancellationToken);

    /// <summary>A round serves several callers, so only the loss of the leadership cancels it.</summary>
    private async Task RunReadBarrierAsync()
    {
        if (!IsLeader)
        {
            throw new NotRaftLeaderException("this monitor is not the leader");
        }

        try
        {
            // The read barrier contacts a quorum, and waits until all committed entries have been applied.
            await Cluster.ApplyReadBarrierAsync(token: Cluster.LeadershipToken);
        }
        catch (OperationCanceledException)
        {
            throw new NotRaftLeaderException("this monitor is no longer the leader");
        }
        catch (Exception e) when (e is InvalidOperationException or ConsensusProtocolException or IOException)
        {
            // An IOException means that this monitor lost leadership and queried the new leader, which has failed too.
            throw new NotRaftLeaderException($"cannot confirm leadership: {e.Message}");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await Cluster.StopAsync(CancellationToken.None);
        await Cluster.DisposeAsync();
        await _log.DisposeAsync();
    }

    private void OnMemberAdded(RaftClusterMember member)
    {
        _pacer.ApplyRequestTimeout(member);
        member.MemberStatusChanged += _ => RenumberContact(member);
        RenumberContact(member);
    }

    private void RenumberContact(RaftClusterMember member)
    {
        _contactNumbers[member.EndPoint] = Interlocked.Increment(ref _lastContactNumber);
        ContactsChanged?.Invoke();
    }

    private void OnLeaderChanged(RaftClusterMember? leader)
    {
        _log.HasLeader = leader is not null;
        _log.IsLeader = leader is { IsRemote: false };
        Volatile.Write(ref _leaderTerm, _log.IsLeader ? Term : 0);
        if (leader is not null)
        {
            _pacer.OnLeaderElected(leader);
        }

        CancellationTokenSource previous = Interlocked.Exchange(ref _leaderChange, new CancellationTokenSource());
        _ = previous.CancelAsync();
        ContactsChanged?.Invoke();

        if (leader is { IsRemote: true })
        {
            _ = DisconnectAsync(leader);
        }
    }

    /// <summary>
    /// Returns the members in the state, or those in the configuration file if the state has none yet.
    /// </summary>
    private static IReadOnlyList<MonitorPeer> GetMembersAtStartup(MonitorState state, RaftSettings settings)
    {
        MonitorMap? monitors = state.Map?.Monitors;
        if (monitors is null || monitors.Version == 0)
        {
            return settings.Members;
        }

        return [.. settings.Relocate(monitors).Members.Select(MonitorPeer.From)];
    }

    private static bool IsSelfOrAvailable(RaftClusterMember member) =>
        !member.IsRemote || member.Status == ClusterMemberStatus.Available;

    private MonitorPeer? FindPeer(RaftClusterMember member) => _peers.GetValueOrDefault(member.EndPoint);

    /// <summary>Returns Raft's IDs of those of the monitors that are members.</summary>
    private HashSet<ClusterMemberId> GetMemberIds(IEnumerable<MonitorPeer> monitors)
    {
        HashSet<ClusterMemberId> ids = [];
        foreach (RaftClusterMember member in Cluster.Members)
        {
            MonitorPeer? peer = FindPeer(member);
            if (peer is not null && monitors.Contains(peer))
            {
                ids.Add(((IClusterMember)member).Id);
            }
        }

        return ids;
    }

    private static uint GetMembershipVersion(MonitorState state) => state.Map?.Monitors.Version ?? 0;

    private bool MatchesRaftMembership(ImmutableDictionary<EndPoint, MonitorPeer> peers) =>
        Cluster.Members.Select(static m => m.EndPoint).ToHashSet().SetEquals(peers.Keys);

    /// <summary>
    /// Resolves the members' Raft addresses. A member whose host name does not resolve gets a placeholder address.
    /// </summary>
    private static async Task<ImmutableDictionary<EndPoint, MonitorPeer>> ResolvePeersAsync(
        IEnumerable<MonitorPeer> members,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        Dictionary<EndPoint, MonitorPeer> peers = [];
        foreach (MonitorPeer peer in members)
        {
            EndPoint? endPoint = await TryResolveAsync(peer, time, cancellationToken);

            // The name of a decommissioned monitor may now resolve to another monitor's host. The number of peers so
            // far makes each placeholder address unique.
            if (endPoint is null || peers.ContainsKey(endPoint))
            {
                endPoint = CreatePlaceholderAddress(peers.Count);
            }

            peers.Add(endPoint, peer);
        }

        return peers.ToImmutableDictionary();
    }

    /// <summary>Resolves a monitor's Raft address, or returns null if that fails or times out.</summary>
    private static async Task<IPEndPoint?> TryResolveAsync(
        MonitorPeer peer,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        try
        {
            Task<IPEndPoint> resolving = peer.RaftAddress.ResolveAsync(cancellationToken).AsTask();
            return await resolving.WaitAsync(ResolveTimeout, time, cancellationToken);
        }
        catch (Exception e) when (e is SocketException or TimeoutException)
        {
            return null;
        }
    }

    /// <summary>Creates an unroutable address. Each member needs a different one.</summary>
    private static IPEndPoint CreatePlaceholderAddress(int number) => new(IPAddress.Broadcast, number + 1);

    private static bool IsPlaceholderAddress(EndPoint endPoint) =>
        endPoint is IPEndPoint ipEndPoint && ipEndPoint.Address.Equals(IPAddress.Broadcast);

    /// <summary>
    /// Closes Raft's connection to a member. A candidate requests a vote from every monitor and waits for each. For a
    /// hung one, it waits until its request times out if a connection is left from the last election, but only
    /// until <see cref="RaftSettings.ConnectTimeout"/> otherwise.
    /// </summary>
    private static async Task DisconnectAsync(RaftClusterMember member)
    {
        try
        {
            await member.CancelPendingRequestsAsync();
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException or PendingTaskInterruptedException)
        {
            // The connection broke, it was closed concurrently, or this monitor is stopping. It is closed in any case.
        }
    }
}

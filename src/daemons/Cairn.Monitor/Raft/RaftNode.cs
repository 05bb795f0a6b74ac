using System.Collections.Immutable;
using System.Net;
using System.Net.Sockets;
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

/// <summary>This monitor's part in the quorum: DotNext's Raft over TLS, its log flushed before it answers.</summary>
internal sealed class RaftNode : IAsyncDisposable
{
    // The whole backlog of a lagging follower goes in one request; with the stock limit (the election timeout) it is
    // cancelled and started anew for ever. Elections don't depend on it.
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan HangUpInterval = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan MembersPause = TimeSpan.FromMilliseconds(2);
    private static readonly TimeSpan HandOverMax = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan LookUpMax = TimeSpan.FromSeconds(1);

    private readonly FlushingWal _log;
    private readonly TimeProvider _time;
    private readonly RaftMembers _members;
    private volatile ImmutableDictionary<EndPoint, MonitorPeer> _peers;
    private CancellationTokenSource _reign = new();
    private long _leadTerm;
    private volatile uint _membersVersion;
    private volatile bool _handsOver;

    private RaftNode(
        FlushingWal log,
        RaftCluster cluster,
        MonitorStateMachine machine,
        RaftMembers members,
        ImmutableDictionary<EndPoint, MonitorPeer> peers,
        TimeProvider time)
    {
        _log = log;
        _time = time;
        _members = members;
        _peers = peers;
        _membersVersion = VersionOf(machine.State);
        Cluster = cluster;
        Machine = machine;
        log.MayWin = () => !_handsOver && HasMembersInForce;
        cluster.LeaderChanged += (_, leader) => OnLeader(leader);
    }

    public RaftCluster Cluster { get; }

    public MonitorStateMachine Machine { get; }

    public required RaftTls Tls { get; init; }

    /// <summary>The leader as far as this monitor knows; null while there is none.</summary>
    public MonitorPeer? Leader => Cluster.Leader is { } leader ? _peers.GetValueOrDefault(leader.EndPoint) : null;

    /// <summary>Cancelled when <see cref="Leader"/> changes. Read this token first, and the leader second.</summary>
    public CancellationToken ReignToken => Volatile.Read(ref _reign).Token;

    /// <summary>Whether this monitor leads, as far as it knows: a read barrier or a commit proves it.</summary>
    public bool IsLeader => Cluster.Leader is { IsRemote: false } && !Cluster.LeadershipToken.IsCancellationRequested;

    /// <summary>0: no monitor has led yet.</summary>
    public long Term => ((IRaftCluster)Cluster).Term;

    /// <summary>
    /// The term in which this monitor leads, or 0 if it does not. Raft's own term runs ahead while the lead is given up, and an entry with
    /// that term would be mistaken for the next leader's.
    /// </summary>
    public long LeadTerm => Volatile.Read(ref _leadTerm);

    /// <summary>Index of the log's last entry on this monitor's disk; 0: it has never had any.</summary>
    public long LastEntry => _log.LastDurableIndex;

    /// <summary>Index of the last entry that is known to be on most monitors.</summary>
    public long Committed => _log.LastCommittedEntryIndex;

    /// <summary>The monitors that this one, the leader, exchanges entries with, itself among them.</summary>
    public IEnumerable<MonitorPeer> InQuorum => Cluster.Members
        .Where(m => !m.IsRemote || m.Status == ClusterMemberStatus.Available)
        .Select(m => _peers.GetValueOrDefault(m.EndPoint))
        .OfType<MonitorPeer>();

    /// <summary>Whether Raft counts this monitor among its members.</summary>
    public bool IsMember => Cluster.Members.Any(static m => !m.IsRemote);

    /// <summary>Version of the members that Raft counts.</summary>
    public uint MembersVersion => _membersVersion;

    /// <summary>
    /// Members whose host names don't resolve now, for example because the name went away with the host. They count like members that are
    /// down. Otherwise a quorum could not start without them.
    /// </summary>
    public IEnumerable<string> Unresolved => _peers.Where(static p => IsNowhere(p.Key)).Select(static p => p.Value.Name);

    /// <summary>
    /// Whether Raft uses the members that the log has agreed on, as far as this monitor knows. Until it does, this monitor must not win an
    /// election, because two quorums with no monitor in common may be possible.
    /// </summary>
    private bool HasMembersInForce => _log.LastAppliedIndex >= _log.LastCommittedEntryIndex && _membersVersion == VersionOf(Machine.State);

    public static async Task<RaftNode> CreateAsync(
        RaftSettings settings, EntityIdentity identity, MonitorStateMachine machine, ILoggerFactory logs,
        CancellationToken cancellationToken)
    {
        await machine.RestoreAsync(cancellationToken);
        FlushingWal log = await FlushingWal.OpenAsync(settings.Directory, machine, cancellationToken);
        log.Candidates = settings.IsNew ? new HashSet<ClusterMemberId>() : null;
        await log.CommitWhatIsProvenAsync(cancellationToken);
        IReadOnlyList<MonitorPeer> members = machine.State.Map is { Monitors: { Version: > 0 } known }
            ? [.. known.Members.Select(MonitorPeer.Of)]
            : settings.Members;
        IPEndPoint self = await settings.Self.RaftAddress.ResolveAsync(cancellationToken);
        ImmutableDictionary<EndPoint, MonitorPeer> peers = await ResolveAsync(members, identity.Time, cancellationToken);
        if (peers.Count == 1 && peers.ContainsKey(self))
        {
            // A single monitor leads without an election. It needs a new term, or its entries could be mistaken for an earlier leader's.
            IPersistentState raft = log;
            await raft.UpdateTermAsync(raft.Term + 1, resetLastVote: true, cancellationToken);
        }

        (int lower, int upper) = settings.OwnElectionTimeoutMs(members);
        RaftMembers storage = new(peers.Keys);
        RaftTls tls = new(identity, settings.IsPeer);
        RaftCluster.TcpConfiguration configuration = new(self)
        {
            ColdStart = false,
            Standby = settings.IsNew && peers.Count > 1,
            LowerElectionTimeout = lower,
            UpperElectionTimeout = upper,
            // All monitors get the same heartbeat interval: a fraction of the common election timeout.
            HeartbeatThreshold = 0.4 * settings.ElectionTimeoutMs / lower,
            RequestTimeout = RequestTimeout,
            // An election waits this long, twice, for a monitor that hangs.
            ConnectTimeout = TimeSpan.FromMilliseconds(settings.ElectionTimeoutMs / 2),
            // Silent strangers are only disconnected after seconds, and the other monitors must not queue behind a few of them.
            ServerBacklog = 1024,
            GracefulShutdownTimeout = TimeSpan.FromSeconds(1),
            ConfigurationStorage = storage,
            LoggerFactory = logs,
            SslOptions = tls.Options,
        };
        return new RaftNode(log, new RaftCluster(configuration) { AuditTrail = log }, machine, storage, peers, identity.Time) { Tls = tls };
    }

    public Task StartAsync(CancellationToken cancellationToken) => Cluster.StartAsync(cancellationToken);

    /// <summary>
    /// Throws the failure that stops the log, such as a lack of room for a snapshot. Raft itself would keep running, while this monitor
    /// applied nothing more.
    /// </summary>
    public async Task WatchLogAsync(CancellationToken stop)
    {
        try
        {
            await _log.WaitForApplyAsync(long.MaxValue, stop);
        }
        catch (ObjectDisposedException)
        {
            // The start of another part failed.
        }
    }

    /// <summary>
    /// Closes connections to the leader now and then. One is left over if this monitor asked for votes while the leader was only late. If
    /// that leader hung later, the next election would wait for it until <see cref="RequestTimeout"/>.
    /// </summary>
    public async Task KeepHungUpAsync(CancellationToken stop)
    {
        while (true)
        {
            await Task.Delay(HangUpInterval, _time, stop);
            if (Cluster.Leader is { IsRemote: true } leader)
            {
                await HangUpAsync(leader);
            }
        }
    }

    /// <summary>Ends the connections with monitors whose certificates the map has revoked. Raft ends those of members that leave.</summary>
    public async Task HangUpOnVoidAsync(Maps.OsdMap map)
    {
        string[] names = [.. Tls.CloseVoid(map).Select(static n => n.Id).Where(n => map.Monitors.Member(n) is not null)];
        foreach (RaftClusterMember member in Cluster.Members.Where(m => names.Contains(_peers.GetValueOrDefault(m.EndPoint)?.Name)))
        {
            await HangUpAsync(member);
        }
    }

    /// <summary>Term and index of the log's last entry on this monitor's disk; 0: it has never had any.</summary>
    public ValueTask<(long Term, long Index)> ReadEndAsync(CancellationToken cancellationToken) => _log.ReadEndAsync(cancellationToken);

    /// <summary>Whether this monitor has not had the cluster's state since its folder was made.</summary>
    public bool IsNew => _log.Candidates is not null;

    /// <summary>Sets whom a new monitor may vote for. Until this is called, it votes for nobody.</summary>
    public void VoteOnlyFor(IEnumerable<MonitorPeer> candidates) => _log.Candidates = Cluster.Members
        .Where(m => _peers.GetValueOrDefault(m.EndPoint) is { } peer && candidates.Contains(peer))
        .Select(static m => ((IClusterMember)m).Id)
        .ToHashSet();

    /// <summary>Whether the leader's log has different entries in place of some that this monitor knows to be acknowledged.</summary>
    public bool IsRefuted => _log.IsRefuted;

    /// <summary>Gives a monitor no vote, until this one leads or follows another.</summary>
    public void Distrust(MonitorPeer peer) => _log.Distrusted = Cluster.Members
        .Where(m => _peers.GetValueOrDefault(m.EndPoint) == peer)
        .Select(static m => ((IClusterMember)m).Id)
        .ToHashSet();

    /// <summary>From now on a new monitor may lead, and vote as others do.</summary>
    public async Task StandAsync(CancellationToken cancellationToken)
    {
        _log.Candidates = null;
        await Cluster.RevertToNormalModeAsync(cancellationToken);
    }

    /// <summary>Has Raft count these members, and returns once it does.</summary>
    public async Task SetMembersAsync(IReadOnlyList<MonitorPeer> members, uint version, CancellationToken cancellationToken)
    {
        ImmutableDictionary<EndPoint, MonitorPeer> peers = await ResolveAsync(members, _time, cancellationToken);
        if (!AreCounted(peers))
        {
            _peers = _peers.SetItems(peers); // Raft still talks to the old members.
            await _members.SetAsync(peers.Keys, cancellationToken);
            while (!AreCounted(peers))
            {
                await Task.Delay(MembersPause, _time, cancellationToken);
            }
        }

        _peers = peers;
        _membersVersion = version;
    }

    /// <summary>Looks for addresses of <see cref="Unresolved"/> again.</summary>
    public Task ResolveAgainAsync(CancellationToken cancellationToken) =>
        SetMembersAsync([.. _peers.Values], _membersVersion, cancellationToken);

    /// <summary>
    /// Returns once this leader has applied its whole log, and its quorum is that of the newest members. Only then may the next membership
    /// change begin. The quorums before and after a single change always overlap, but after several they may not.
    /// </summary>
    /// <exception cref="NotLeadingException">It does not lead, or has no quorum.</exception>
    public async Task SettleAsync(CancellationToken cancellationToken)
    {
        do
        {
            await ConfirmLeadAsync(cancellationToken);
            while (!HasMembersInForce)
            {
                await Task.Delay(MembersPause, _time, cancellationToken);
            }

            // A round of replication that was in flight may still have gone to the previous members.
            await ConfirmLeadAsync(cancellationToken);
        }
        while (!HasMembersInForce || _log.LastAppliedIndex < _log.LastEntryIndex);
    }

    /// <summary>
    /// Gives up the lead, and returns when another monitor has it. A leader that is leaving could not tell the others that they may
    /// continue without it.
    /// </summary>
    public async Task HandOverAsync(CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(HandOverMax, _time, cancellationToken);
        _handsOver = true;
        try
        {
            if (IsLeader)
            {
                await ((ICluster)Cluster).ResignAsync(limit.Token);
            }

            while (Cluster.Leader is not { IsRemote: true })
            {
                await Task.Delay(MembersPause, _time, limit.Token);
            }
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw new NotLeadingException("no other monitor took over the lead");
        }
        finally
        {
            _handsOver = false;
        }
    }

    /// <summary>Installs a snapshot of another monitor's state, instead of replaying the whole log.</summary>
    public async Task InstallAsync(byte[] snapshot, long index, long term, CancellationToken cancellationToken)
    {
        IPersistentState log = _log;
        await log.AppendAsync(WholeEntry.Snapshot(snapshot, term), index, cancellationToken);
    }

    /// <summary>Proves that this monitor leads, and that what it has applied includes everything acknowledged before the call.</summary>
    /// <exception cref="NotLeadingException">It does not, or has no quorum.</exception>
    public async Task ConfirmLeadAsync(CancellationToken cancellationToken)
    {
        if (!IsLeader)
        {
            throw new NotLeadingException("another monitor leads, or none");
        }

        using CancellationTokenSource lead = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Cluster.LeadershipToken);
        try
        {
            await Cluster.ApplyReadBarrierAsync(token: lead.Token);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw new NotLeadingException("the lead was lost meanwhile");
        }
        catch (Exception e) when (e is InvalidOperationException or ConsensusProtocolException or IOException)
        {
            // IOException: it lost the lead meanwhile, asked the new leader, and that is gone too.
            throw new NotLeadingException($"the lead is not confirmed: {e.Message}");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await Cluster.StopAsync(CancellationToken.None);
        await Cluster.DisposeAsync();
        await _log.DisposeAsync();
    }

    private void OnLeader(RaftClusterMember? leader)
    {
        _log.IsLed = leader is not null;
        _log.IsLeaders = leader is { IsRemote: false };
        Volatile.Write(ref _leadTerm, _log.IsLeaders ? Term : 0);
        _ = Interlocked.Exchange(ref _reign, new CancellationTokenSource()).CancelAsync();
        if (leader is { IsRemote: true })
        {
            _ = HangUpAsync(leader);
        }
    }

    private static uint VersionOf(MonitorState state) => state.Map?.Monitors.Version ?? 0;

    private bool AreCounted(ImmutableDictionary<EndPoint, MonitorPeer> peers) =>
        Cluster.Members.Select(static m => m.EndPoint).ToHashSet().SetEquals(peers.Keys);

    private static async Task<ImmutableDictionary<EndPoint, MonitorPeer>> ResolveAsync(
        IEnumerable<MonitorPeer> members, TimeProvider time, CancellationToken cancellationToken)
    {
        Dictionary<EndPoint, MonitorPeer> peers = [];
        foreach (MonitorPeer peer in members)
        {
            EndPoint at;
            try
            {
                at = await peer.RaftAddress.ResolveAsync(cancellationToken).AsTask().WaitAsync(LookUpMax, time, cancellationToken);
            }
            catch (Exception e) when (e is SocketException or TimeoutException)
            {
                at = Nowhere(peers.Count);
            }

            // The name of a monitor that is gone may resolve to another's host by now.
            peers.Add(peers.ContainsKey(at) ? Nowhere(peers.Count) : at, peer);
        }

        return peers.ToImmutableDictionary();
    }

    // A placeholder address that nobody has. Each member needs a different one.
    private static IPEndPoint Nowhere(int number) => new(IPAddress.Broadcast, number + 1);

    private static bool IsNowhere(EndPoint at) => at is IPEndPoint { Address: var address } && address.Equals(IPAddress.Broadcast);

    // A candidate asks every monitor and waits for each. For one that hangs, it waits until RequestTimeout if a connection is left from the
    // last election, but only until ConnectTimeout without one.
    private static async Task HangUpAsync(RaftClusterMember leader)
    {
        try
        {
            await leader.CancelPendingRequestsAsync();
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException or PendingTaskInterruptedException)
        {
            // The connection broke, somebody else closed it, or this monitor is stopping. It is closed in any case.
        }
    }
}

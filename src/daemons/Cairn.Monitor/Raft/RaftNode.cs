using System.Collections.Immutable;
using System.Net;
using System.Net.Sockets;
using Cairn.Messaging.Security;
using Cairn.Monitor.State;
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
        ImmutableDictionary<EndPoint, MonitorPeer> peers)
    {
        _log = log;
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

    /// <summary>Cancelled when <see cref="Leader"/> changes, which is to be read after this.</summary>
    public CancellationToken ReignToken => Volatile.Read(ref _reign).Token;

    /// <summary>Whether this monitor leads, as far as it knows: a read barrier or a commit proves it.</summary>
    public bool IsLeader => Cluster.Leader is { IsRemote: false } && !Cluster.LeadershipToken.IsCancellationRequested;

    /// <summary>0: no monitor has led yet.</summary>
    public long Term => ((IRaftCluster)Cluster).Term;

    /// <summary>
    /// The term in which this monitor leads; 0: it does not. Raft's own is ahead of it while the lead is given up: an entry with that one
    /// would be taken for the next leader's.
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
    /// Members whose hosts have no address now, as when a name went with its host. They count as others that are down do: else a quorum
    /// could not begin without them.
    /// </summary>
    public IEnumerable<string> Unresolved => _peers.Where(static p => IsNowhere(p.Key)).Select(static p => p.Value.Name);

    /// <summary>
    /// Whether the members that the log has agreed on, as far as this monitor knows, are those that Raft counts. While they are not it must
    /// not win an election: by now two quorums may be possible that have no monitor in common.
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
        ImmutableDictionary<EndPoint, MonitorPeer> peers = await ResolveAsync(members, cancellationToken);
        if (peers.Count == 1 && peers.ContainsKey(self))
        {
            // It leads without an election. In the old term its entries could be taken for those of a leader that it had then.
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
            // The same for all: a part of what they have in common.
            HeartbeatThreshold = 0.4 * settings.ElectionTimeoutMs / lower,
            RequestTimeout = RequestTimeout,
            // An election waits so long for a monitor that hangs, twice.
            ConnectTimeout = TimeSpan.FromMilliseconds(settings.ElectionTimeoutMs / 2),
            // Silent strangers are hung up on after seconds only: the other monitors must not wait behind a few of them.
            ServerBacklog = 1024,
            GracefulShutdownTimeout = TimeSpan.FromSeconds(1),
            ConfigurationStorage = storage,
            LoggerFactory = logs,
            SslOptions = tls.Options,
        };
        return new RaftNode(log, new RaftCluster(configuration) { AuditTrail = log }, machine, storage, peers) { Tls = tls };
    }

    public Task StartAsync(CancellationToken cancellationToken) => Cluster.StartAsync(cancellationToken);

    /// <summary>
    /// Ends with the failure that ended the log's work, as when there was no room for a snapshot. Raft itself would go on, and this monitor
    /// apply nothing more.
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
    /// Closes what connections to the leader there are, now and then. One stays when this monitor asked for votes and the leader was only
    /// late; if that hung later, the next election would wait for it until <see cref="RequestTimeout"/>.
    /// </summary>
    public async Task KeepHungUpAsync(CancellationToken stop)
    {
        while (true)
        {
            await Task.Delay(HangUpInterval, stop);
            if (Cluster.Leader is { IsRemote: true } leader)
            {
                await HangUpAsync(leader);
            }
        }
    }

    /// <summary>Term and index of the log's last entry on this monitor's disk; 0: it has never had any.</summary>
    public ValueTask<(long Term, long Index)> ReadEndAsync(CancellationToken cancellationToken) => _log.ReadEndAsync(cancellationToken);

    /// <summary>Whether this monitor has not had the cluster's state since its folder was made.</summary>
    public bool IsNew => _log.Candidates is not null;

    /// <summary>Whom a new monitor may vote for from now on; before this is called, nobody.</summary>
    public void VoteOnlyFor(IEnumerable<MonitorPeer> candidates) => _log.Candidates = Cluster.Members
        .Where(m => _peers.GetValueOrDefault(m.EndPoint) is { } peer && candidates.Contains(peer))
        .Select(static m => ((IClusterMember)m).Id)
        .ToHashSet();

    /// <summary>Whether the leader's log has others in the place of entries that this monitor knows to be acknowledged.</summary>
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
        ImmutableDictionary<EndPoint, MonitorPeer> peers = await ResolveAsync(members, cancellationToken);
        if (!AreCounted(peers))
        {
            _peers = _peers.SetItems(peers); // The old ones are still spoken with.
            await _members.SetAsync(peers.Keys, cancellationToken);
            while (!AreCounted(peers))
            {
                await Task.Delay(MembersPause, cancellationToken);
            }
        }

        _peers = peers;
        _membersVersion = version;
    }

    /// <summary>Looks for addresses of <see cref="Unresolved"/> again.</summary>
    public Task ResolveAgainAsync(CancellationToken cancellationToken) =>
        SetMembersAsync([.. _peers.Values], _membersVersion, cancellationToken);

    /// <summary>
    /// Returns on a leader that has applied all of its log, and whose quorum is that of the newest members. Only then may the next change
    /// of members begin: quorums of before and after a single change always have a monitor in common, of more they may not.
    /// </summary>
    /// <exception cref="NotLeadingException">It does not lead, or has no quorum.</exception>
    public async Task SettleAsync(CancellationToken cancellationToken)
    {
        do
        {
            await ConfirmLeadAsync(cancellationToken);
            while (!HasMembersInForce)
            {
                await Task.Delay(MembersPause, cancellationToken);
            }

            // A round of replication that was under way may still have gone to the members of before.
            await ConfirmLeadAsync(cancellationToken);
        }
        while (!HasMembersInForce || _log.LastAppliedIndex < _log.LastEntryIndex);
    }

    /// <summary>
    /// Gives up the lead, and returns when another monitor has it: one that leaves can't tell the others that they may go on without it.
    /// </summary>
    public async Task HandOverAsync(CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(HandOverMax);
        _handsOver = true;
        try
        {
            if (IsLeader)
            {
                await ((ICluster)Cluster).ResignAsync(limit.Token);
            }

            while (Cluster.Leader is not { IsRemote: true })
            {
                await Task.Delay(MembersPause, limit.Token);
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

    /// <summary>Begins with what another monitor has applied, instead of the whole log.</summary>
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
        IEnumerable<MonitorPeer> members, CancellationToken cancellationToken)
    {
        Dictionary<EndPoint, MonitorPeer> peers = [];
        foreach (MonitorPeer peer in members)
        {
            EndPoint at;
            try
            {
                at = await peer.RaftAddress.ResolveAsync(cancellationToken).AsTask().WaitAsync(LookUpMax, cancellationToken);
            }
            catch (Exception e) when (e is SocketException or TimeoutException)
            {
                at = Nowhere(peers.Count);
            }

            // The name of one that is gone may lead to another's host by now.
            peers.Add(peers.ContainsKey(at) ? Nowhere(peers.Count) : at, peer);
        }

        return peers.ToImmutableDictionary();
    }

    // In place of an address: nobody has it, and each needs another.
    private static IPEndPoint Nowhere(int number) => new(IPAddress.Broadcast, number + 1);

    private static bool IsNowhere(EndPoint at) => at is IPEndPoint { Address: var address } && address.Equals(IPAddress.Broadcast);

    // Who stands for election asks every monitor and waits for each: for one that hangs until RequestTimeout over a connection
    // left from the last election, and until ConnectTimeout without one.
    private static async Task HangUpAsync(RaftClusterMember leader)
    {
        try
        {
            await leader.CancelPendingRequestsAsync();
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException or PendingTaskInterruptedException)
        {
            // It was broken, somebody else closed it, or this monitor stops: closed either way.
        }
    }
}

using System.Runtime.CompilerServices;
using DotNext.IO;
using DotNext.IO.Log;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;

namespace Cairn.Monitor.Raft;

/// <summary>DotNext's write-ahead log, extended so that an entry is durable before Raft counts it.</summary>
/// <remarks>
/// The stock log of 6.12.0 acknowledges an append when it has only requested a flush, and a leader counts its own
/// entries as soon as they are in memory. Acknowledged commands were therefore lost when all monitors, or the only one,
/// were killed. <see cref="IPersistentState"/> is listed again so that the members here replace those of the base
/// class.
/// </remarks>
internal sealed class DurableRaftLog : WriteAheadLog, IPersistentState
{
    /// <summary>
    /// The command ID that marks membership changes
    /// (<see cref="Cairn.Monitor.State.Membership.MembershipChangeClassifier"/>).
    /// </summary>
    public const int MembershipChangeCommandId = 1;

    private const int MaxSkippedTerms = 1 << 16;

    // Only one caller at a time can await the base class's flush. Also, a flush that began before entries were
    // overwritten must not report the overwrite as complete.
    private readonly SemaphoreSlim _flushLock = new(1);
    private readonly WalOverwriteMarker _overwriteMarker;
    private long _durable;
    private volatile bool _isLeader;
    private volatile bool _hasLeader;
    private volatile bool _hasDiverged;
    private bool _hasSkippedTerms;
    private volatile IReadOnlySet<ClusterMemberId>? _candidates;
    private volatile IReadOnlySet<ClusterMemberId> _deniedCandidates = new HashSet<ClusterMemberId>();
    private long _forfeitedTerm = -1;

    public DurableRaftLog(Options options, IStateMachine stateMachine)
        : base(RecoverInterruptedOverwrite(options), stateMachine)
    {
        _overwriteMarker = new WalOverwriteMarker(options.Location);
        _durable = LastEntryIndex;
    }

    /// <summary>
    /// Opens the log in a monitor's data directory and applies the committed entries to the state machine.
    /// </summary>
    public static async Task<DurableRaftLog> OpenAsync(string directory, IStateMachine machine, CancellationToken token)
    {
        DurableRaftLog log = new(
            new Options
            {
                Location = Path.Combine(directory, "wal"),
                // A flush writes each chunk that it touches in full.
                ChunkSize = 1 << 20,
                HashAlgorithm = IntegrityHashAlgorithm.Crc32,
            },
            machine
        );
        await log.InitializeAsync(token);
        return log;
    }

    /// <summary>The index of the last entry that is on disk.</summary>
    public long LastDurableIndex => Math.Min(Volatile.Read(ref _durable), LastEntryIndex);

    /// <summary>
    /// The last durable index. A leader replicates only durable entries, and counts only those toward the quorum.
    /// </summary>
    long IAuditTrail.LastEntryIndex => LastDurableIndex;

    /// <summary>
    /// The candidates that this monitor can vote for, or null for any whose log is at least as up to date as this one.
    /// </summary>
    public IReadOnlySet<ClusterMemberId>? Candidates
    {
        get => _candidates;
        set => _candidates = value;
    }

    /// <summary>The monitors that are denied a vote until this one becomes the leader or follows another.</summary>
    public IReadOnlySet<ClusterMemberId> DeniedCandidates
    {
        get => _deniedCandidates;
        set => _deniedCandidates = value;
    }

    /// <summary>
    /// Whether a leader's log conflicts with acknowledged entries. Raft rules that out, so some monitors must have
    /// resumed from an older backup.
    /// </summary>
    public bool HasDiverged => _hasDiverged;

    /// <summary>Whether this monitor is the leader.</summary>
    public bool IsLeader
    {
        get => _isLeader;
        set
        {
            _isLeader = value;
            if (value)
            {
                ResetDivergenceState();
            }
        }
    }

    /// <summary>Whether this monitor knows of a leader.</summary>
    public bool HasLeader
    {
        get => _hasLeader;
        set => _hasLeader = value;
    }

    /// <summary>
    /// The commit index as seen by the library. On a follower it is read only when a snapshot arrives, to reject one
    /// that does not go beyond it. A leader that missed the reply to a snapshot would then resend it forever and send
    /// nothing else. Followers therefore return 0 and reject no snapshot.
    /// </summary>
    long IAuditTrail.LastCommittedEntryIndex => IsLeader ? LastCommittedEntryIndex : 0;

    /// <summary>
    /// The state version as seen by the library. A monitor that abstains reports an older version than all others, so
    /// that it is left out of elections. Otherwise it would keep granting pre-votes to a monitor with an old log, which
    /// keeps the others from standing.
    /// </summary>
    /// <remarks>A monitor that must not win reports a newer version, so that it gets no votes.</remarks>
    int IPersistentState.Version =>
        Candidates is { Count: 0 } && !HasLeader ? -1
        : !IsLeader && (((IPersistentState)this).Term == Volatile.Read(ref _forfeitedTerm) || !CanBecomeLeader())
            ? int.MaxValue
        : 0;

    /// <summary>Whether this monitor is currently eligible for election.</summary>
    public Func<bool> CanBecomeLeader { get; set; } = static () => true;

    bool IPersistentState.IsVotedFor(in ClusterMemberId candidate) =>
        Candidates?.Contains(candidate) != false
        && !DeniedCandidates.Contains(candidate)
        && IsVotedFor(this, candidate);

    /// <summary>
    /// Starts a candidate's term. Its membership does not change while it requests votes, so its eligibility is decided
    /// here.
    /// </summary>
    async ValueTask<long> IPersistentState.IncrementTermAsync(ClusterMemberId member, CancellationToken token)
    {
        bool canWin = CanBecomeLeader();
        await SkipTermsOnceAsync(token);
        long term = await IncrementTermAsync(this, member, token);
        Volatile.Write(ref _forfeitedTerm, canWin ? -1 : term);
        return term;
    }

    /// <summary>
    /// Skips a random number of terms before this process first becomes a candidate. Raft takes two entries with the
    /// same index and term to be the same, so monitors that are restored from snapshots of their hosts must not reuse
    /// the terms of the history they have lost.
    /// </summary>
    public ValueTask SkipTermsOnceAsync(CancellationToken token)
    {
        IPersistentState raft = this;
        return Interlocked.Exchange(ref _hasSkippedTerms, true)
            ? ValueTask.CompletedTask
            : raft.UpdateTermAsync(raft.Term + Random.Shared.Next(1, MaxSkippedTerms), resetLastVote: true, token);
    }

    /// <summary>
    /// Commits all entries before the last membership change. A leader changes the membership only after applying all
    /// earlier entries, so they are committed even if this monitor was not notified. It must apply them, because its
    /// next vote depends on the membership.
    /// </summary>
    public async ValueTask CommitUpToLastMembershipChangeAsync(CancellationToken token)
    {
        long first = LastCommittedEntryIndex + 1;
        long implied = 0;
        if (first <= LastEntryIndex)
        {
            using LogEntryReader found = await ReadAsync(first, LastEntryIndex, token);
            foreach (DotNext.Net.Cluster.Consensus.Raft.StateMachine.LogEntry entry in found)
            {
                implied = entry.CommandId == MembershipChangeCommandId ? entry.Index - 1 : implied;
            }
        }

        if (implied >= first)
        {
            await CommitAsync(implied, token);
            await WaitForApplyAsync(implied, token);
        }
    }

    /// <summary>Reads the term and index of the last entry that is on disk.</summary>
    public async ValueTask<(long Term, long Index)> ReadLastTermAndIndexAsync(CancellationToken token)
    {
        await _flushLock.WaitAsync(token);
        try
        {
            long last = LastDurableIndex;
            if (last == 0)
            {
                return (0, 0);
            }

            using LogEntryReader end = await ReadAsync(last, last, token);
            return (end[0].Term, last);
        }
        finally
        {
            _flushLock.Release();
        }
    }

    async ValueTask<long> IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(TEntry entry, CancellationToken token)
    {
        long index = await base.AppendAsync(entry, token);
        await WriteAndFlushAsync(static () => ValueTask.CompletedTask, token);
        return index;
    }

    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(
        ILogEntryProducer<TEntry> entries,
        long startIndex,
        bool skipCommitted,
        CancellationToken token
    )
    {
        if (entries.RemainingCount == 0)
        {
            await base.AppendAsync(entries, startIndex, skipCommitted, token);
            return;
        }

        List<BufferedLogEntry> buffered = [];
        while (await entries.MoveNextAsync())
        {
            buffered.Add(await BufferedLogEntry.ReadAsync(entries.Current, token));
        }

        await WriteAndFlushAsync(
            async () =>
            {
                await ValidateAgainstCommittedAsync(buffered, startIndex, token);
                int existing = await CountMatchingEntriesAsync(buffered, startIndex, token);
                if (existing < buffered.Count)
                {
                    BeginOverwrite(startIndex + existing);
                    await base.AppendAsync(
                        new LogEntryProducer<BufferedLogEntry>(buffered[existing..]),
                        startIndex + existing,
                        skipCommitted,
                        token
                    );
                }
            },
            token
        );
        int change = buffered.FindLastIndex(static e => e.CommandId == MembershipChangeCommandId);
        if (change >= 0 && startIndex + change - 1 > LastCommittedEntryIndex)
        {
            await CommitAsync(startIndex + change - 1, token);
        }
    }

    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(
        TEntry entry,
        long startIndex,
        CancellationToken token
    )
    {
        BufferedLogEntry buffered = await BufferedLogEntry.ReadAsync(entry, token);
        await WriteAndFlushAsync(
            async () =>
            {
                if (!entry.IsSnapshot)
                {
                    BeginOverwrite(startIndex);
                }

                if (!entry.IsSnapshot || startIndex > LastCommittedEntryIndex)
                {
                    await base.AppendAsync(buffered, startIndex, token);
                }
            },
            token
        );
    }

    /// <summary>
    /// Reads the entries that a leader sends to a follower. The library commits at the median of the first majority of
    /// replies. With five monitors, one that has received a snapshot but not the later entries would allow just two to
    /// commit.
    /// </summary>
    ValueTask<TResult> IAuditTrail<IRaftLogEntry>.ReadAsync<TResult>(
        ILogEntryConsumer<IRaftLogEntry, TResult> reader,
        long startIndex,
        long endIndex,
        CancellationToken token
    ) =>
        ReadAsync(
            typeof(TResult) == typeof(Result<ReplicationStatus>) ? new SnapshotAckFilter<TResult>(reader) : reader,
            startIndex,
            endIndex,
            token
        );

    // These call the base class's explicit implementations, which C# cannot reach from a class that has its own.
    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "DotNext.Net.Cluster.Consensus.Raft.IPersistentState.IsVotedFor")]
    private static extern bool IsVotedFor(WriteAheadLog log, in ClusterMemberId candidate);

    [UnsafeAccessor(
        UnsafeAccessorKind.Method,
        Name = "DotNext.Net.Cluster.Consensus.Raft.IPersistentState.IncrementTermAsync"
    )]
    private static extern ValueTask<long> IncrementTermAsync(
        WriteAheadLog log,
        ClusterMemberId member,
        CancellationToken token
    );

    private static Options RecoverInterruptedOverwrite(Options options)
    {
        WalOverwriteMarker.TruncateIfInterrupted(options.Location);
        return options;
    }

    /// <summary>Rejects entries from a leader that lacks entries which were acknowledged here.</summary>
    /// <exception cref="IOException">The leader lacks such entries.</exception>
    private async Task ValidateAgainstCommittedAsync(
        List<BufferedLogEntry> entries,
        long startIndex,
        CancellationToken token
    )
    {
        long last = Math.Min(LastCommittedEntryIndex, startIndex + entries.Count - 1);
        if (startIndex <= last)
        {
            using LogEntryReader found = await ReadAsync(startIndex, last, token);
            foreach (DotNext.Net.Cluster.Consensus.Raft.StateMachine.LogEntry entry in found)
            {
                if (!entry.IsSnapshot && entry.Term != entries[(int)(entry.Index - startIndex)].Term)
                {
                    _hasDiverged = true;
                    throw new IOException($"the leader's log conflicts with acknowledged entry {entry.Index}");
                }
            }
        }

        ResetDivergenceState();
    }

    private void ResetDivergenceState()
    {
        if (_hasDiverged || DeniedCandidates.Count > 0)
        {
            _hasDiverged = false;
            DeniedCandidates = new HashSet<ClusterMemberId>();
        }
    }

    /// <summary>
    /// Counts how many of the entries this log already has, up to the first difference. A leader resends entries whose
    /// delivery is unconfirmed, and those that may have been acknowledged must not be overwritten.
    /// </summary>
    private async ValueTask<int> CountMatchingEntriesAsync(
        List<BufferedLogEntry> entries,
        long startIndex,
        CancellationToken token
    )
    {
        int existing = (int)Math.Clamp(LastCommittedEntryIndex + 1 - startIndex, 0, entries.Count);
        long last = Math.Min(LastEntryIndex, startIndex + entries.Count - 1);
        if (startIndex + existing > last)
        {
            return existing;
        }

        using LogEntryReader found = await ReadAsync(startIndex + existing, last, token);
        foreach (DotNext.Net.Cluster.Consensus.Raft.StateMachine.LogEntry entry in found)
        {
            if (entry.Term != entries[existing].Term)
            {
                break;
            }

            existing++;
        }

        return existing;
    }

    private void BeginOverwrite(long first)
    {
        if (first <= LastEntryIndex)
        {
            _overwriteMarker.Set(first);
            Volatile.Write(ref _durable, Math.Min(Volatile.Read(ref _durable), first - 1));
        }
    }

    private async Task WriteAndFlushAsync(Func<ValueTask> write, CancellationToken token)
    {
        await _flushLock.WaitAsync(token);
        try
        {
            await write();
            long last = LastEntryIndex;
            await FlushAsync(token);
            if (_overwriteMarker.First > 0)
            {
                _overwriteMarker.Clear();
            }

            Volatile.Write(ref _durable, last);
        }
        finally
        {
            _flushLock.Release();
        }
    }

    private sealed class SnapshotAckFilter<TResult>(ILogEntryConsumer<IRaftLogEntry, TResult> follower)
        : ILogEntryConsumer<IRaftLogEntry, TResult>
    {
        public bool LogEntryMetadataOnly => follower.LogEntryMetadataOnly;

        public async ValueTask<TResult> ReadAsync<TEntry, TList>(
            TList entries,
            long? snapshotIndex,
            CancellationToken token
        )
            where TEntry : IRaftLogEntry
            where TList : IReadOnlyList<TEntry>
        {
            TResult result = await follower.ReadAsync<TEntry, TList>(entries, snapshotIndex, token);
            return
                snapshotIndex is not null
                && result
                    is Result<ReplicationStatus> { Value.Result: HeartbeatResult.ReplicatedWithLeaderTerm } installed
                ? (TResult)
                    (object)(installed with { Value = installed.Value with { Result = HeartbeatResult.Replicated } })
                : result;
        }
    }
}

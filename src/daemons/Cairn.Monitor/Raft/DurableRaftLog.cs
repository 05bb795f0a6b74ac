using System.Runtime.CompilerServices;
using DotNext.IO;
using DotNext.IO.Log;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using WalEntry = DotNext.Net.Cluster.Consensus.Raft.StateMachine.LogEntry;

namespace Cairn.Monitor.Raft;

/// <summary>DotNext's write-ahead log, extended so that an entry is durable before Raft counts it.</summary>
/// <remarks>
/// <para>
/// The stock log of 6.12 acknowledges an append when it has only requested a flush, and a leader counts its own
/// entries as soon as they are in memory. It would lose acknowledged commands if all monitors, or the only one, were
/// killed. This log completes an append only after the flush, and reports only flushed entries to Raft. A crash while
/// entries are being overwritten is safe because of <see cref="WalOverwriteMarker"/>.
/// </para>
/// <para>
/// DotNext also keeps the term and the vote in its log, so this class enforces the monitor's restrictions on elections
/// as well. <see cref="IPersistentState"/> is listed again so that the members here replace those of the base class.
/// </para>
/// </remarks>
internal sealed class DurableRaftLog : WriteAheadLog, IPersistentState
{
    /// <summary>
    /// The command ID that marks membership changes
    /// (<see cref="Cairn.Monitor.State.Membership.MembershipChangeClassifier"/>).
    /// </summary>
    public const int MembershipChangeCommandId = 1;

    private const int MaxSkippedTerms = 1 << 16;

    /// <summary>The value of <see cref="_forfeitedTerm"/> if this monitor has not forfeited its election.</summary>
    private const long NoTerm = -1;

    // These are the state versions that this monitor reports to DotNext to control its part in elections.
    private const int AbstainingVersion = -1;
    private const int NormalVersion = 0;
    private const int UnelectableVersion = int.MaxValue;

    // Only one caller at a time can await the base class's flush. Also, a flush that began before entries were
    // overwritten must not report the overwrite as complete.
    private readonly SemaphoreSlim _flushLock = new(1);
    private readonly WalOverwriteMarker _overwriteMarker;
    private long _durableIndex;
    private volatile bool _isLeader;
    private volatile bool _hasLeader;
    private volatile bool _hasDiverged;
    private bool _hasSkippedTerms;
    private volatile IReadOnlySet<ClusterMemberId>? _candidates;
    private volatile IReadOnlySet<ClusterMemberId> _deniedCandidates = new HashSet<ClusterMemberId>();

    /// <summary>The term in which this monitor became a candidate although it was not eligible for election.</summary>
    private long _forfeitedTerm = NoTerm;

    public DurableRaftLog(Options options, IStateMachine stateMachine)
        : base(RecoverInterruptedOverwrite(options), stateMachine)
    {
        _overwriteMarker = new WalOverwriteMarker(options.Location);
        _durableIndex = LastEntryIndex;
    }

    /// <summary>
    /// Opens the log in a monitor's data directory and applies the committed entries to the state machine.
    /// </summary>
    public static async Task<DurableRaftLog> OpenAsync(string directory, IStateMachine machine, CancellationToken token)
    {
        Options options = new()
        {
            Location = Path.Combine(directory, "wal"),
            // A flush writes each chunk that it touches in full.
            ChunkSize = 1 << 20,
            HashAlgorithm = IntegrityHashAlgorithm.Crc32,
        };
        DurableRaftLog log = new(options, machine);
        await log.InitializeAsync(token);
        return log;
    }

    /// <summary>The index of the last entry that is on disk.</summary>
    public long LastDurableIndex => Math.Min(Volatile.Read(ref _durableIndex), LastEntryIndex);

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
    /// The commit index as seen by DotNext. On a follower it is read only when a snapshot arrives, to reject one
    /// that does not go beyond it. A leader that missed the reply to a snapshot would then resend it forever and send
    /// nothing else. Followers therefore return 0 and reject no snapshot.
    /// </summary>
    long IAuditTrail.LastCommittedEntryIndex => IsLeader ? LastCommittedEntryIndex : 0;

    /// <summary>
    /// The state version as seen by DotNext. A monitor that abstains reports an older version than all others, so
    /// that it is left out of elections. Otherwise it would keep granting pre-votes to a monitor with an old log, which
    /// keeps the others from standing.
    /// </summary>
    /// <remarks>A monitor that must not win reports a newer version, so that it gets no votes.</remarks>
    int IPersistentState.Version
    {
        get
        {
            bool isAbstaining = Candidates is { Count: 0 } && !HasLeader;
            if (isAbstaining)
            {
                return AbstainingVersion;
            }

            if (IsLeader)
            {
                return NormalVersion;
            }

            // A monitor that was not eligible when it became a candidate stays unelectable for that entire term.
            IPersistentState raft = this;
            bool hasForfeitedTerm = raft.Term == Volatile.Read(ref _forfeitedTerm);
            if (hasForfeitedTerm || !CanBecomeLeader())
            {
                return UnelectableVersion;
            }

            return NormalVersion;
        }
    }

    /// <summary>Whether this monitor is currently eligible for election.</summary>
    public Func<bool> CanBecomeLeader { get; set; } = static () => true;

    /// <summary>Performs each write of this monitor's term or vote, so that its duration can be measured.</summary>
    public Func<Func<ValueTask>, ValueTask> RunElectionWrite { get; set; } = static write => write();

    /// <summary>Runs before each write to the disk, so that tests can make it slow.</summary>
    public Func<CancellationToken, Task> BeforeSync { get; set; } = static _ => Task.CompletedTask;

    /// <summary>Whether this monitor can grant its vote to the candidate.</summary>
    bool IPersistentState.IsVotedFor(in ClusterMemberId candidate)
    {
        IReadOnlySet<ClusterMemberId>? allowed = Candidates;
        if (allowed is not null && !allowed.Contains(candidate))
        {
            return false;
        }

        if (DeniedCandidates.Contains(candidate))
        {
            return false;
        }

        return IsVotedFor(this, candidate);
    }

    /// <summary>
    /// Starts a candidate's term. Its membership does not change while it requests votes, so its eligibility is decided
    /// here.
    /// </summary>
    async ValueTask<long> IPersistentState.IncrementTermAsync(ClusterMemberId member, CancellationToken token)
    {
        bool canWin = CanBecomeLeader();
        await SkipTermsOnceAsync(token);
        long term = 0;
        await SaveElectionStateAsync(async () => term = await IncrementTermAsync(this, member, token), token);
        Volatile.Write(ref _forfeitedTerm, canWin ? NoTerm : term);
        return term;
    }

    ValueTask IPersistentState.UpdateTermAsync(long term, bool resetLastVote, CancellationToken token) =>
        SaveElectionStateAsync(() => UpdateTermAsync(this, term, resetLastVote, token), token);

    ValueTask IPersistentState.UpdateVotedForAsync(ClusterMemberId member, CancellationToken token) =>
        SaveElectionStateAsync(() => UpdateVotedForAsync(this, member, token), token);

    private ValueTask SaveElectionStateAsync(Func<ValueTask> save, CancellationToken token) =>
        RunElectionWrite(async () =>
        {
            await BeforeSync(token);
            await save();
        });

    /// <summary>
    /// Skips a random number of terms before this process first becomes a candidate. Raft takes two entries with the
    /// same index and term to be the same, so monitors that are restored from snapshots of their hosts must not reuse
    /// the terms of the history they have lost.
    /// </summary>
    public ValueTask SkipTermsOnceAsync(CancellationToken token)
    {
        bool hadSkippedTerms = Interlocked.Exchange(ref _hasSkippedTerms, true);
        if (hadSkippedTerms)
        {
            return ValueTask.CompletedTask;
        }

        IPersistentState raft = this;
        long newTerm = raft.Term + Random.Shared.Next(1, MaxSkippedTerms);
        return UpdateTermAsync(this, newTerm, resetLastVote: true, token);
    }

    /// <summary>
    /// Commits all entries before the last membership change. A leader changes the membership only after applying all
    /// earlier entries, so they are committed even if this monitor was not notified. It must apply them, because its
    /// next vote depends on the membership.
    /// </summary>
    public async ValueTask CommitUpToLastMembershipChangeAsync(CancellationToken token)
    {
        long firstUncommitted = LastCommittedEntryIndex + 1;
        long lastChangeIndex = await FindLastMembershipChangeAsync(firstUncommitted, token);
        long impliedCommitIndex = lastChangeIndex - 1;
        if (impliedCommitIndex >= firstUncommitted)
        {
            await CommitAsync(impliedCommitIndex, token);
            await WaitForApplyAsync(impliedCommitIndex, token);
        }
    }

    /// <summary>Returns the index of the last membership change at or after an index, or 0 if there is none.</summary>
    private async ValueTask<long> FindLastMembershipChangeAsync(long firstIndex, CancellationToken token)
    {
        if (firstIndex > LastEntryIndex)
        {
            return 0;
        }

        long lastChangeIndex = 0;
        using LogEntryReader entries = await ReadAsync(firstIndex, LastEntryIndex, token);
        foreach (WalEntry entry in entries)
        {
            if (entry.CommandId == MembershipChangeCommandId)
            {
                lastChangeIndex = entry.Index;
            }
        }

        return lastChangeIndex;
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

    /// <summary>Appends an entry at the end of the log, and returns its index once it is on disk.</summary>
    async ValueTask<long> IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(TEntry entry, CancellationToken token)
    {
        long index = await base.AppendAsync(entry, token);
        await WriteAndFlushAsync(static () => ValueTask.CompletedTask, token);
        return index;
    }

    /// <summary>Stores the entries that the leader has sent, and completes once they are on disk.</summary>
    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(
        ILogEntryProducer<TEntry> entries,
        long startIndex,
        bool skipCommitted,
        CancellationToken token
    )
    {
        // A heartbeat carries no entries, so there is nothing to flush.
        if (entries.RemainingCount == 0)
        {
            await base.AppendAsync(entries, startIndex, skipCommitted, token);
            return;
        }

        // All entries are received completely before any is written, because DotNext would accept a truncated one.
        List<BufferedLogEntry> buffered = [];
        while (await entries.MoveNextAsync())
        {
            BufferedLogEntry entry = await BufferedLogEntry.ReadAsync(entries.Current, token);
            buffered.Add(entry);
        }

        await WriteAndFlushAsync(() => AppendMissingEntriesAsync(buffered, startIndex, skipCommitted, token), token);

        // A membership change implies that all earlier entries are committed. See CommitUpToLastMembershipChangeAsync.
        int lastMembershipChange = buffered.FindLastIndex(static entry => entry.CommandId == MembershipChangeCommandId);
        if (lastMembershipChange < 0)
        {
            return;
        }

        long impliedCommitIndex = startIndex + lastMembershipChange - 1;
        if (impliedCommitIndex > LastCommittedEntryIndex)
        {
            await CommitAsync(impliedCommitIndex, token);
        }
    }

    /// <summary>Stores one entry or a snapshot at the given index, and completes once it is on disk.</summary>
    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(
        TEntry entry,
        long startIndex,
        CancellationToken token
    )
    {
        BufferedLogEntry buffered = await BufferedLogEntry.ReadAsync(entry, token);
        await WriteAndFlushAsync(() => AppendEntryOrSnapshotAsync(buffered, startIndex, token), token);
    }

    /// <summary>
    /// Reads entries. If a leader sends them to a follower, the reply goes through
    /// <see cref="SnapshotAckFilter{TResult}"/>.
    /// </summary>
    ValueTask<TResult> IAuditTrail<IRaftLogEntry>.ReadAsync<TResult>(
        ILogEntryConsumer<IRaftLogEntry, TResult> reader,
        long startIndex,
        long endIndex,
        CancellationToken token
    )
    {
        bool isReplicating = typeof(TResult) == typeof(Result<ReplicationStatus>);
        ILogEntryConsumer<IRaftLogEntry, TResult> consumer = isReplicating
            ? new SnapshotAckFilter<TResult>(reader)
            : reader;
        return ReadAsync(consumer, startIndex, endIndex, token);
    }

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

    [UnsafeAccessor(
        UnsafeAccessorKind.Method,
        Name = "DotNext.Net.Cluster.Consensus.Raft.IPersistentState.UpdateTermAsync"
    )]
    private static extern ValueTask UpdateTermAsync(
        WriteAheadLog log,
        long term,
        bool resetLastVote,
        CancellationToken token
    );

    [UnsafeAccessor(
        UnsafeAccessorKind.Method,
        Name = "DotNext.Net.Cluster.Consensus.Raft.IPersistentState.UpdateVotedForAsync"
    )]
    private static extern ValueTask UpdateVotedForAsync(
        WriteAheadLog log,
        ClusterMemberId member,
        CancellationToken token
    );

    private static Options RecoverInterruptedOverwrite(Options options)
    {
        WalOverwriteMarker.TruncateIfInterrupted(options.Location);
        return options;
    }

    /// <summary>
    /// Appends those of the leader's entries that this log lacks, overwriting any that conflict with them. The caller
    /// holds the flush lock.
    /// </summary>
    private async ValueTask AppendMissingEntriesAsync(
        List<BufferedLogEntry> entries,
        long startIndex,
        bool skipCommitted,
        CancellationToken token
    )
    {
        await ValidateAgainstCommittedAsync(entries, startIndex, token);
        int matching = await CountMatchingEntriesAsync(entries, startIndex, token);
        if (matching >= entries.Count)
        {
            return;
        }

        long firstMissingIndex = startIndex + matching;
        BeginOverwrite(firstMissingIndex);
        LogEntryProducer<BufferedLogEntry> missing = new(entries[matching..]);
        await base.AppendAsync(missing, firstMissingIndex, skipCommitted, token);
    }

    /// <summary>
    /// Stores an entry or a snapshot. A snapshot that does not go beyond the committed entries is ignored. The caller
    /// holds the flush lock.
    /// </summary>
    private async ValueTask AppendEntryOrSnapshotAsync(BufferedLogEntry entry, long index, CancellationToken token)
    {
        if (entry.IsSnapshot && index <= LastCommittedEntryIndex)
        {
            return;
        }

        if (!entry.IsSnapshot)
        {
            BeginOverwrite(index);
        }

        await base.AppendAsync(entry, index, token);
    }

    /// <summary>
    /// Rejects entries from a leader if they conflict with entries that are committed here, and sets
    /// <see cref="HasDiverged"/>. Any call that finds no conflict clears it, even if there was nothing to compare.
    /// </summary>
    /// <exception cref="IOException">The entries conflict.</exception>
    private async Task ValidateAgainstCommittedAsync(
        List<BufferedLogEntry> entries,
        long startIndex,
        CancellationToken token
    )
    {
        // Only those of the leader's entries that are already committed here can be compared.
        long lastToCompare = Math.Min(LastCommittedEntryIndex, startIndex + entries.Count - 1);
        if (startIndex <= lastToCompare)
        {
            using LogEntryReader committed = await ReadAsync(startIndex, lastToCompare, token);
            foreach (WalEntry entry in committed)
            {
                if (entry.IsSnapshot)
                {
                    continue;
                }

                // In Raft, two entries at the same index are the same exactly if their terms are.
                BufferedLogEntry leaderEntry = entries[(int)(entry.Index - startIndex)];
                if (entry.Term != leaderEntry.Term)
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
        // The list starts at log index startIndex. Its committed part was compared by ValidateAgainstCommittedAsync, so
        // it counts as matching. The count is also the list position of the next entry to compare.
        long firstUncommitted = LastCommittedEntryIndex + 1;
        int matching = (int)Math.Clamp(firstUncommitted - startIndex, 0, entries.Count);

        // In Raft, entries with the same index and term are identical, so comparing the terms is enough for the rest.
        long firstToCompare = startIndex + matching;
        long lastToCompare = Math.Min(LastEntryIndex, startIndex + entries.Count - 1);
        if (firstToCompare > lastToCompare)
        {
            return matching;
        }

        using LogEntryReader stored = await ReadAsync(firstToCompare, lastToCompare, token);
        foreach (WalEntry entry in stored)
        {
            BufferedLogEntry nextLeaderEntry = entries[matching];
            if (entry.Term != nextLeaderEntry.Term)
            {
                break;
            }

            matching++;
        }

        return matching;
    }

    /// <summary>
    /// Prepares for a write that starts at the given index. If it replaces existing entries, this is recorded on disk,
    /// and they no longer count as durable. The caller holds the flush lock.
    /// </summary>
    private void BeginOverwrite(long first)
    {
        if (first > LastEntryIndex)
        {
            return;
        }

        _overwriteMarker.Set(first);
        long stillDurable = Math.Min(Volatile.Read(ref _durableIndex), first - 1);
        Volatile.Write(ref _durableIndex, stillDurable);
    }

    /// <summary>Performs a write under the flush lock, flushes the log, and advances the durable index.</summary>
    private async Task WriteAndFlushAsync(Func<ValueTask> write, CancellationToken token)
    {
        await _flushLock.WaitAsync(token);
        try
        {
            await write();
            long last = LastEntryIndex;
            await BeforeSync(token);
            await FlushAsync(token);

            // The marker holds the first index being overwritten (0 if none), so that a restart can truncate a partly
            // overwritten log. The new entries are on disk now, so that must no longer happen.
            bool wasOverwriting = _overwriteMarker.First > 0;
            if (wasOverwriting)
            {
                _overwriteMarker.Clear();
            }

            Volatile.Write(ref _durableIndex, last);
        }
        finally
        {
            _flushLock.Release();
        }
    }

    /// <summary>
    /// Keeps a follower's reply to a snapshot from counting toward a commit. DotNext commits at the median of the first
    /// majority of replies. With five monitors, one that has received a snapshot but not the later entries would allow
    /// just two to commit.
    /// </summary>
    private sealed class SnapshotAckFilter<TResult>(ILogEntryConsumer<IRaftLogEntry, TResult> follower)
        : ILogEntryConsumer<IRaftLogEntry, TResult>
    {
        public bool LogEntryMetadataOnly => follower.LogEntryMetadataOnly;

        /// <summary>
        /// Sends log entries to a follower and returns its reply. If they include a snapshot, the reply is downgraded
        /// so that DotNext, the Raft library, does not count it toward a commit: the follower may lack the later
        /// entries.
        /// </summary>
        public async ValueTask<TResult> ReadAsync<TEntry, TList>(
            TList entries,
            long? snapshotIndex,
            CancellationToken token
        )
            where TEntry : IRaftLogEntry
            where TList : IReadOnlyList<TEntry>
        {
            // DotNext models a follower as a reader of the log, so this call sends the entries. TResult is generic in
            // its interface, which is why the reply needs a type test and a cast.
            TResult result = await follower.ReadAsync<TEntry, TList>(entries, snapshotIndex, token);
            if (snapshotIndex is null || result is not Result<ReplicationStatus> reply)
            {
                return result;
            }

            // This is the only result that DotNext counts toward a commit.
            if (reply.Value.Result != HeartbeatResult.ReplicatedWithLeaderTerm)
            {
                return result;
            }

            ReplicationStatus uncounted = reply.Value with { Result = HeartbeatResult.Replicated };
            Result<ReplicationStatus> filtered = reply with { Value = uncounted };
            return (TResult)(object)filtered;
        }
    }
}

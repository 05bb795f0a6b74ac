using System.Runtime.CompilerServices;
using DotNext.IO;
using DotNext.IO.Log;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;

namespace Cairn.Monitor.Raft;

/// <summary>DotNext's write-ahead log, made durable before Raft hears of an entry.</summary>
/// <remarks>
/// The stock log of 6.12.0 acknowledges an append when it has only requested a flush, and a leader counts its own entries as soon as they
/// are in memory. So acknowledged commands were lost when all monitors, or the only one, were killed. <see cref="IPersistentState"/> is
/// listed again so that the members here replace those of the base class.
/// </remarks>
internal sealed class FlushingWal : WriteAheadLog, IPersistentState
{
    /// <summary>Marks entries that change the members (<see cref="Cairn.Monitor.State.Membership.MemberChanges"/>).</summary>
    public const int MembersChange = 1;

    // Only one caller at a time can await the base's flush. Also, a flush that began before entries were overwritten must not report the
    // overwrite as done.
    private readonly SemaphoreSlim _flushing = new(1);
    private readonly OverwriteMark _overwriting;
    private long _durable;
    private volatile bool _isLeaders;
    private volatile bool _isLed;
    private volatile bool _isRefuted;
    private volatile IReadOnlySet<ClusterMemberId>? _candidates;
    private volatile IReadOnlySet<ClusterMemberId> _distrusted = new HashSet<ClusterMemberId>();
    private long _termToLose = -1;

    public FlushingWal(Options options, IStateMachine stateMachine)
        : base(Ended(options), stateMachine)
    {
        _overwriting = new OverwriteMark(options.Location);
        _durable = LastEntryIndex;
    }

    /// <summary>Opens the log of a monitor's folder, and has the machine apply what is committed.</summary>
    public static async Task<FlushingWal> OpenAsync(string directory, IStateMachine machine, CancellationToken token)
    {
        FlushingWal log = new(
            new Options
            {
                Location = Path.Combine(directory, "wal"),
                // A flush writes the whole chunk it touches.
                ChunkSize = 1 << 20,
                HashAlgorithm = IntegrityHashAlgorithm.Crc32,
            },
            machine);
        await log.InitializeAsync(token);
        return log;
    }

    /// <summary>Index of the last entry that is on the disk.</summary>
    public long LastDurableIndex => Math.Min(Volatile.Read(ref _durable), LastEntryIndex);

    /// <summary>A leader sends only durable entries to others, and counts only those as its own vote.</summary>
    long IAuditTrail.LastEntryIndex => LastDurableIndex;

    /// <summary>Whom this monitor may vote for; null: for anybody whose log goes as far as this one.</summary>
    public IReadOnlySet<ClusterMemberId>? Candidates
    {
        get => _candidates;
        set => _candidates = value;
    }

    /// <summary>The monitors that get no vote, until this one leads or follows another.</summary>
    public IReadOnlySet<ClusterMemberId> Distrusted
    {
        get => _distrusted;
        set => _distrusted = value;
    }

    /// <summary>
    /// Whether a leader's log has different entries in place of acknowledged ones. Raft rules that out, so monitors must have continued
    /// from an older copy of their data.
    /// </summary>
    public bool IsRefuted => _isRefuted;

    /// <summary>Whether this monitor leads.</summary>
    public bool IsLeaders
    {
        get => _isLeaders;
        set
        {
            _isLeaders = value;
            if (value)
            {
                Trust();
            }
        }
    }

    /// <summary>Whether this monitor knows of a leader.</summary>
    public bool IsLed
    {
        get => _isLed;
        set => _isLed = value;
    }

    /// <summary>
    /// A follower is asked for this only when a snapshot arrives, and refuses one that does not go beyond it. A leader that missed the
    /// answer to a snapshot would resend it for ever, and nothing else. So followers answer 0, and refuse none.
    /// </summary>
    long IAuditTrail.LastCommittedEntryIndex => IsLeaders ? LastCommittedEntryIndex : 0;

    /// <summary>
    /// A monitor that votes for nobody reports an older version than all others, so that the library leaves it out of elections. Otherwise
    /// it would keep encouraging a monitor with an old log to stand, which keeps the others from standing.
    /// </summary>
    /// <remarks>A monitor that must not win reports a newer version, which nobody votes for.</remarks>
    int IPersistentState.Version => Candidates is { Count: 0 } && !IsLed ? -1
        : !IsLeaders && (((IPersistentState)this).Term == Volatile.Read(ref _termToLose) || !MayWin()) ? int.MaxValue
        : 0;

    /// <summary>Whether this monitor may be elected now.</summary>
    public Func<bool> MayWin { get; set; } = static () => true;

    bool IPersistentState.IsVotedFor(in ClusterMemberId candidate) =>
        Candidates?.Contains(candidate) != false && !Distrusted.Contains(candidate) && IsVotedFor(this, candidate);

    /// <summary>
    /// A candidate's term begins. Its members stay as they are while it asks for votes, so whether it may win is decided here.
    /// </summary>
    async ValueTask<long> IPersistentState.IncrementTermAsync(ClusterMemberId member, CancellationToken token)
    {
        bool mayWin = MayWin();
        long term = await IncrementTermAsync(this, member, token);
        Volatile.Write(ref _termToLose, mayWin ? -1 : term);
        return term;
    }

    /// <summary>
    /// Commits everything before the last membership change. A leader changes the members only when it has applied all earlier entries, so
    /// those are committed even if this monitor was not told. It has to know them, because its next vote depends on who the members were.
    /// </summary>
    public async ValueTask CommitWhatIsProvenAsync(CancellationToken token)
    {
        long first = LastCommittedEntryIndex + 1;
        long proven = 0;
        if (first <= LastEntryIndex)
        {
            using LogEntryReader found = await ReadAsync(first, LastEntryIndex, token);
            foreach (DotNext.Net.Cluster.Consensus.Raft.StateMachine.LogEntry entry in found)
            {
                proven = entry.CommandId == MembersChange ? entry.Index - 1 : proven;
            }
        }

        if (proven >= first)
        {
            await CommitAsync(proven, token);
            await WaitForApplyAsync(proven, token);
        }
    }

    /// <summary>Term and index of the last entry that is on the disk.</summary>
    public async ValueTask<(long Term, long Index)> ReadEndAsync(CancellationToken token)
    {
        await _flushing.WaitAsync(token);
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
            _flushing.Release();
        }
    }

    async ValueTask<long> IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(TEntry entry, CancellationToken token)
    {
        long index = await base.AppendAsync(entry, token);
        await FlushAfterAsync(static () => ValueTask.CompletedTask, token);
        return index;
    }

    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(
        ILogEntryProducer<TEntry> entries, long startIndex, bool skipCommitted, CancellationToken token)
    {
        if (entries.RemainingCount == 0)
        {
            await base.AppendAsync(entries, startIndex, skipCommitted, token);
            return;
        }

        List<WholeEntry> whole = [];
        while (await entries.MoveNextAsync())
        {
            whole.Add(await WholeEntry.ReadAsync(entries.Current, token));
        }

        await FlushAfterAsync(
            async () =>
            {
                await RequireAcknowledgedAsync(whole, startIndex, token);
                int there = await CountThereAsync(whole, startIndex, token);
                if (there < whole.Count)
                {
                    NoteOverwriting(startIndex + there);
                    await base.AppendAsync(new LogEntryProducer<WholeEntry>(whole[there..]), startIndex + there, skipCommitted, token);
                }
            },
            token);
        int change = whole.FindLastIndex(static e => e.CommandId == MembersChange);
        if (change >= 0 && startIndex + change - 1 > LastCommittedEntryIndex)
        {
            await CommitAsync(startIndex + change - 1, token);
        }
    }

    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(TEntry entry, long startIndex, CancellationToken token)
    {
        WholeEntry whole = await WholeEntry.ReadAsync(entry, token);
        await FlushAfterAsync(
            async () =>
            {
                if (!entry.IsSnapshot)
                {
                    NoteOverwriting(startIndex);
                }

                if (!entry.IsSnapshot || startIndex > LastCommittedEntryIndex)
                {
                    await base.AppendAsync(whole, startIndex, token);
                }
            },
            token);
    }

    /// <summary>
    /// A leader reads here what it sends to a follower. The library takes the median of the first majority's answers. With five monitors,
    /// one that has received a snapshot but not the entries after it would let just two decide.
    /// </summary>
    ValueTask<TResult> IAuditTrail<IRaftLogEntry>.ReadAsync<TResult>(
        ILogEntryConsumer<IRaftLogEntry, TResult> reader, long startIndex, long endIndex, CancellationToken token) =>
        ReadAsync(
            typeof(TResult) == typeof(Result<ReplicationStatus>) ? new SnapshotIsNoVote<TResult>(reader) : reader,
            startIndex,
            endIndex,
            token);

    // These call the base class's explicit implementations, which C# can't reach from a class that has its own.
    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "DotNext.Net.Cluster.Consensus.Raft.IPersistentState.IsVotedFor")]
    private static extern bool IsVotedFor(WriteAheadLog log, in ClusterMemberId candidate);

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "DotNext.Net.Cluster.Consensus.Raft.IPersistentState.IncrementTermAsync")]
    private static extern ValueTask<long> IncrementTermAsync(WriteAheadLog log, ClusterMemberId member, CancellationToken token);

    private static Options Ended(Options options)
    {
        OverwriteMark.CutOff(options.Location);
        return options;
    }

    /// <summary>Refuses entries from a leader that lacks entries which were acknowledged here.</summary>
    /// <exception cref="IOException">The leader lacks such entries.</exception>
    private async Task RequireAcknowledgedAsync(List<WholeEntry> entries, long startIndex, CancellationToken token)
    {
        long last = Math.Min(LastCommittedEntryIndex, startIndex + entries.Count - 1);
        if (startIndex <= last)
        {
            using LogEntryReader found = await ReadAsync(startIndex, last, token);
            foreach (DotNext.Net.Cluster.Consensus.Raft.StateMachine.LogEntry entry in found)
            {
                if (!entry.IsSnapshot && entry.Term != entries[(int)(entry.Index - startIndex)].Term)
                {
                    _isRefuted = true;
                    throw new IOException($"entry {entry.Index} was acknowledged, and the leader has another in its place");
                }
            }
        }

        Trust();
    }

    private void Trust()
    {
        if (_isRefuted || Distrusted.Count > 0)
        {
            _isRefuted = false;
            Distrusted = new HashSet<ClusterMemberId>();
        }
    }

    /// <summary>
    /// Counts how many of the entries this log already has, up to the first difference. A leader resends entries that it does not know to
    /// have arrived, and those that may be acknowledged must not be overwritten.
    /// </summary>
    private async ValueTask<int> CountThereAsync(List<WholeEntry> entries, long startIndex, CancellationToken token)
    {
        int there = (int)Math.Clamp(LastCommittedEntryIndex + 1 - startIndex, 0, entries.Count);
        long last = Math.Min(LastEntryIndex, startIndex + entries.Count - 1);
        if (startIndex + there > last)
        {
            return there;
        }

        using LogEntryReader found = await ReadAsync(startIndex + there, last, token);
        foreach (DotNext.Net.Cluster.Consensus.Raft.StateMachine.LogEntry entry in found)
        {
            if (entry.Term != entries[there].Term)
            {
                break;
            }

            there++;
        }

        return there;
    }

    private void NoteOverwriting(long first)
    {
        if (first <= LastEntryIndex)
        {
            _overwriting.Set(first);
            Volatile.Write(ref _durable, Math.Min(Volatile.Read(ref _durable), first - 1));
        }
    }

    private async Task FlushAfterAsync(Func<ValueTask> write, CancellationToken token)
    {
        await _flushing.WaitAsync(token);
        try
        {
            await write();
            long last = LastEntryIndex;
            await FlushAsync(token);
            if (_overwriting.First > 0)
            {
                _overwriting.Clear();
            }

            Volatile.Write(ref _durable, last);
        }
        finally
        {
            _flushing.Release();
        }
    }

    private sealed class SnapshotIsNoVote<TResult>(ILogEntryConsumer<IRaftLogEntry, TResult> follower)
        : ILogEntryConsumer<IRaftLogEntry, TResult>
    {
        public bool LogEntryMetadataOnly => follower.LogEntryMetadataOnly;

        public async ValueTask<TResult> ReadAsync<TEntry, TList>(TList entries, long? snapshotIndex, CancellationToken token)
            where TEntry : IRaftLogEntry
            where TList : IReadOnlyList<TEntry>
        {
            TResult result = await follower.ReadAsync<TEntry, TList>(entries, snapshotIndex, token);
            return snapshotIndex is not null
                && result is Result<ReplicationStatus> { Value.Result: HeartbeatResult.ReplicatedWithLeaderTerm } installed
                ? (TResult)(object)(installed with { Value = installed.Value with { Result = HeartbeatResult.Replicated } })
                : result;
        }
    }
}

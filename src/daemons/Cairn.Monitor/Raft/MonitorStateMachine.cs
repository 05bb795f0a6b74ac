using System.Buffers;
using System.Globalization;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using DotNext.IO;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using StateEntry = Cairn.Monitor.State.Wire.LogEntry;

namespace Cairn.Monitor.Raft;

/// <summary>Feeds committed log entries to the <see cref="MonitorState"/>, and keeps it in snapshots.</summary>
internal sealed class MonitorStateMachine : SimpleStateMachine
{
    // A follower that is further behind than the log reaches back gets the snapshot: without any it might never catch up.
    private const long SnapshotEveryEntries = 10_000;

    private readonly Action<AppliedEntry> _applied;
    private readonly Action<Exception> _broken;

    private volatile MonitorState _state = MonitorState.Empty;
    private long _sinceSnapshot;

    /// <param name="applied">Called in log order, after <see cref="State"/> shows the entry. Must not block.</param>
    /// <param name="broken">Called when an entry can't be applied. The daemon must stop, or it would diverge from its peers.</param>
    public MonitorStateMachine(DirectoryInfo directory, Action<AppliedEntry> applied, Action<Exception> broken)
        : base(directory)
    {
        _applied = applied;
        _broken = broken;
    }

    public MonitorState State => _state;

    /// <summary>The state with the entry that led to it; null before any was applied since the start.</summary>
    public AppliedPoint? Point { get; private set; }

    /// <summary>The newest version of the log's rules that can be applied.</summary>
    public uint RulesKnown { get; init; } = Rules.Newest;

    /// <summary>Index of the newest entry applied.</summary>
    public long AppliedIndex { get; private set; }

    protected override async ValueTask<bool> ApplyAsync(LogEntry entry, CancellationToken token)
    {
        ReadOnlySequence<byte> payload = entry.TryGetPayload(out ReadOnlySequence<byte> at)
            ? at
            : new ReadOnlySequence<byte>(await entry.ToByteArrayAsync(token: token));
        AppliedIndex = entry.Index;
        if (payload.IsEmpty)
        {
            return false; // A new leader appends an empty entry.
        }

        try
        {
            // The library keeps a batch by its entry's index, also when another leader's entry has taken that place.
            Apply(StateEntry.Parser.ParseFrom(payload), entry.Context is ProposalBatch own && own.Term == entry.Term ? own : null);
        }
        catch (Exception bug)
        {
            _broken(bug);
            throw;
        }

        Point = new AppliedPoint(_state, entry.Index, entry.Term);
        bool due = ++_sinceSnapshot >= SnapshotEveryEntries;
        _sinceSnapshot = due ? 0 : _sinceSnapshot;
        return due;
    }

    private void Apply(StateEntry entry, ProposalBatch? batch)
    {
        NewerProgramException.ThrowIfNewer(entry.Rules, RulesKnown);
        AppliedEntry applied = batch?.TriedOn(_state) ?? _state.Apply(entry);
        _state = applied.State;
        _applied(applied);
        batch?.Complete(applied.Results);
    }

    /// <summary>
    /// Writes the snapshot that a folder's log continues from, unless there is a newer one. It is named as the library expects.
    /// </summary>
    public static async Task WriteSnapshotAsync(string directory, MonitorState state, long index, long term, CancellationToken token)
    {
        string name = string.Create(CultureInfo.InvariantCulture, $"{index}-{term}");
        Directory.CreateDirectory(SnapshotsOf(directory));
        await using FileStream file = new(Path.Combine(SnapshotsOf(directory), name), FileMode.CreateNew, FileAccess.Write);
        await file.WriteAsync(SnapshotCodec.Encode(state), token);
        file.Flush(flushToDisk: true);
    }

    /// <summary>Opens the state machine of a monitor that is not running.</summary>
    public static async Task<MonitorStateMachine> OpenAsync(string directory, CancellationToken token)
    {
        MonitorStateMachine machine = new(Directory.CreateDirectory(SnapshotsOf(directory)), static _ => { }, static _ => { });
        await machine.RestoreAsync(token);
        return machine;
    }

    public static string SnapshotsOf(string directory) => Path.Combine(directory, "snapshots");

    protected override async ValueTask PersistAsync(IAsyncBinaryWriter writer, CancellationToken token) =>
        await writer.Invoke(SnapshotCodec.Encode(_state), token);

    protected override async ValueTask RestoreAsync(FileInfo snapshotFile, CancellationToken token)
    {
        MonitorState restored = SnapshotCodec.Decode(await File.ReadAllBytesAsync(snapshotFile.FullName, token));
        NewerProgramException.ThrowIfNewer(restored.Rules, RulesKnown);
        _state = restored;
        _sinceSnapshot = 0;
        _applied(new AppliedEntry(restored, [], []));
    }
}

using System.Buffers;
using System.Globalization;
using System.Runtime.ExceptionServices;
using Cairn.Maps;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using DotNext.IO;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using StateEntry = Cairn.Monitor.State.Wire.LogEntry;

namespace Cairn.Monitor.Raft;

/// <summary>Applies committed log entries to the <see cref="MonitorState"/>, and persists it in snapshots.</summary>
internal sealed class MonitorStateMachine : SimpleStateMachine
{
    // A follower that is behind the start of the log receives the snapshot. Without snapshots, it might never catch up.
    private const long SnapshotIntervalEntries = 10_000;

    private readonly Action<AppliedEntry> _applied;
    private readonly Action<Exception> _onFailure;
    private readonly TaskCompletionSource<Exception> _failure = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private volatile MonitorState _state = MonitorState.Empty;
    private long _entriesSinceSnapshot;

    /// <param name="applied">Called in log order, after <see cref="State"/> reflects the entry. Must not block.</param>
    /// <param name="onFailure">
    /// Called when an entry cannot be applied. The daemon must stop, or it would diverge from its peers.
    /// </param>
    public MonitorStateMachine(DirectoryInfo directory, Action<AppliedEntry> applied, Action<Exception> onFailure)
        : base(directory)
    {
        _applied = applied;
        _onFailure = onFailure;
    }

    public MonitorState State => _state;

    /// <summary>
    /// The state with the position of the entry that produced it, or null if no entry has been applied since startup.
    /// </summary>
    public AppliedState? LastApplied { get; private set; }

    /// <summary>The highest feature level that can be applied.</summary>
    public uint SupportedFeatureLevel { get; init; } = FeatureLevel.Latest;

    /// <summary>The index of the last applied entry.</summary>
    public long AppliedIndex { get; private set; }

    /// <summary>Applies a committed log entry to the state.</summary>
    /// <returns>Whether DotNext should take a snapshot now.</returns>
    protected override async ValueTask<bool> ApplyAsync(LogEntry entry, CancellationToken token)
    {
        // The payload is copied only if it is not already available in memory.
        if (!entry.TryGetPayload(out ReadOnlySequence<byte> payload))
        {
            byte[] content = await entry.ToByteArrayAsync(token: token);
            payload = new ReadOnlySequence<byte>(content);
        }

        AppliedIndex = entry.Index;
        if (payload.IsEmpty)
        {
            return false; // A new leader appends an empty entry.
        }

        try
        {
            Apply(StateEntry.Parser.ParseFrom(payload), FindOwnBatch(entry));
        }
        catch (Exception exception)
        {
            _failure.TrySetResult(exception);
            _onFailure(exception);
            throw;
        }

        LastApplied = new AppliedState(_state, entry.Index, entry.Term);
        _entriesSinceSnapshot++;
        if (_entriesSinceSnapshot < SnapshotIntervalEntries)
        {
            return false;
        }

        _entriesSinceSnapshot = 0;
        return true;
    }

    /// <summary>Waits until a committed entry has been applied, and throws if it or an earlier one cannot be.</summary>
    /// <remarks>The log's own method can wait forever if the failure happens just as that wait begins.</remarks>
    public async Task WaitForApplyAsync(DurableRaftLog log, long index, CancellationToken token)
    {
        Task applying = log.WaitForApplyAsync(index, token).AsTask();
        await Task.WhenAny(applying, _failure.Task);
        if (_failure.Task.IsCompleted)
        {
            ExceptionDispatchInfo.Throw(await _failure.Task);
        }

        await applying;
    }

    /// <summary>Returns the batch from which this monitor proposed the entry, or null if there is none.</summary>
    private static ProposalBatch? FindOwnBatch(LogEntry entry)
    {
        // DotNext associates a batch with its entry's index, even if another leader's entry has replaced that entry.
        return entry.Context is ProposalBatch batch && batch.Term == entry.Term ? batch : null;
    }

    private void Apply(StateEntry entry, ProposalBatch? batch)
    {
        UnsupportedFeatureLevelException.ThrowIfNewer(entry.FeatureLevel, SupportedFeatureLevel);
        AppliedEntry applied = batch?.GetDryRunResult(_state) ?? _state.Apply(entry);
        _state = applied.State;
        _applied(applied);
        batch?.Complete(applied.Results);
    }

    /// <summary>
    /// Writes the snapshot from which the log in a data directory continues, unless there is a newer one. It is named
    /// as DotNext expects.
    /// </summary>
    public static async Task WriteSnapshotAsync(
        string directory,
        MonitorState state,
        long index,
        long term,
        CancellationToken token
    )
    {
        string snapshotDirectory = GetSnapshotDirectory(directory);
        Directory.CreateDirectory(snapshotDirectory);

        string name = string.Create(CultureInfo.InvariantCulture, $"{index}-{term}");
        string path = Path.Combine(snapshotDirectory, name);
        await using FileStream file = new(path, FileMode.CreateNew, FileAccess.Write);
        await file.WriteAsync(MonitorStateCodec.Encode(state), token);
        file.Flush(flushToDisk: true);
    }

    /// <summary>Opens the state machine of a monitor that is not running.</summary>
    public static async Task<MonitorStateMachine> OpenAsync(string directory, CancellationToken token)
    {
        DirectoryInfo snapshots = Directory.CreateDirectory(GetSnapshotDirectory(directory));
        MonitorStateMachine machine = new(snapshots, applied: static _ => { }, onFailure: static _ => { });
        await machine.RestoreAsync(token);
        return machine;
    }

    public static string GetSnapshotDirectory(string directory) => Path.Combine(directory, "snapshots");

    protected override async ValueTask PersistAsync(IAsyncBinaryWriter writer, CancellationToken token) =>
        await writer.Invoke(MonitorStateCodec.Encode(_state), token);

    protected override async ValueTask RestoreAsync(FileInfo snapshotFile, CancellationToken token)
    {
        byte[] snapshot = await File.ReadAllBytesAsync(snapshotFile.FullName, token);
        MonitorState restored = MonitorStateCodec.Decode(snapshot);
        UnsupportedFeatureLevelException.ThrowIfNewer(restored.ActiveFeatureLevel, SupportedFeatureLevel);

        _state = restored;
        _entriesSinceSnapshot = 0;
        _applied(new AppliedEntry(restored, [], []));
    }
}

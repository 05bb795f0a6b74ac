using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using DotNext.Net.Cluster.Consensus.Raft;

namespace Cairn.Monitor.Rescue;

/// <summary>The state in the data directory of a stopped monitor.</summary>
/// <param name="Index">The index of the log's last entry.</param>
/// <param name="Term">The highest term that the monitor has seen.</param>
internal sealed record OfflineMonitorStore(MonitorState State, long Index, long Term)
{
    /// <summary>The state of a monitor that has lost everything.</summary>
    public static OfflineMonitorStore Empty { get; } = new(MonitorState.Empty, 0, 0);

    // No log has this many entries per epoch, so a monitor that returns with an old data directory cannot have a longer
    // log than the new one.
    private const long MaxEntriesPerEpoch = 1000;

    // Terms grow by less than one per microsecond, even though each process skips some.
    private const long MaxTermsPerMillisecond = 1000;

    /// <summary>
    /// Reads a copy of the directory, so that the monitor can start unchanged if the recovery is abandoned.
    /// </summary>
    /// <remarks>
    /// The entire log is applied, because the last entries may have been acknowledged, and the monitors that could
    /// confirm that are lost.
    /// </remarks>
    public static async Task<OfflineMonitorStore> ReadAsync(string directory, CancellationToken cancellationToken)
    {
        string copy = DataDirectoryReplacer.GetScratchPath(directory, "read");
        try
        {
            CopyStateFiles(directory, copy);

            await using MonitorStateMachine machine = await MonitorStateMachine.OpenAsync(copy, cancellationToken);
            await using DurableRaftLog log = await DurableRaftLog.OpenAsync(copy, machine, cancellationToken);
            long last = log.LastEntryIndex;
            await log.CommitAsync(last, cancellationToken);
            await machine.WaitForApplyAsync(log, last, cancellationToken);

            return new OfflineMonitorStore(machine.State, last, ((IPersistentState)log).Term);
        }
        finally
        {
            DataDirectoryReplacer.DeleteDirectoryIfExists(copy);
        }
    }

    /// <summary>
    /// Rebuilds a monitor's data directory from a state, with a Raft index and term that are higher than those of any
    /// old monitor. The old contents are moved to a subdirectory, because the directory may be a mount point.
    /// </summary>
    /// <returns>The path of that subdirectory, or null if the directory contained no state.</returns>
    public async Task<string?> ReplaceAsync(
        string directory,
        MonitorState state,
        string name,
        DateTimeOffset now,
        CancellationToken cancellationToken
    )
    {
        // The properties State, Index and Term describe the old contents.
        Maps.OsdMap map = state.Map ?? throw new ArgumentException("the state has no map", nameof(state));
        string staged = DataDirectoryReplacer.GetScratchPath(directory, "made");

        // The new log starts beyond the end of any lost log, whose length is estimated from the map epoch.
        long index = Math.Max(Index + 1, state.Epoch.Value * MaxEntriesPerEpoch);

        // The term is derived from the clock, so that it is higher than that of any old monitor.
        long term = Math.Max(Term + 1, now.ToUnixTimeMilliseconds() * MaxTermsPerMillisecond);

        await WriteSnapshotAndEmptyLogAsync(staged, state, index, term, cancellationToken);
        MonitorDirectory.WriteIdentity(staged, map.Fsid, name);

        // The old contents are kept only if they include a map. A null time means that no backup is made.
        DateTimeOffset? backupTime = State.Map is null ? null : now;
        return DataDirectoryReplacer.Replace(directory, staged, backupTime);
    }

    /// <summary>Fills a new data directory with a snapshot of the state and a log that only records the term.</summary>
    private static async Task WriteSnapshotAndEmptyLogAsync(
        string directory,
        MonitorState state,
        long index,
        long term,
        CancellationToken cancellationToken
    )
    {
        await MonitorStateMachine.WriteSnapshotAsync(directory, state, index, term, cancellationToken);
        await using MonitorStateMachine machine = await MonitorStateMachine.OpenAsync(directory, cancellationToken);
        await using DurableRaftLog log = await DurableRaftLog.OpenAsync(directory, machine, cancellationToken);
        await ((IPersistentState)log).UpdateTermAsync(term, resetLastVote: true, cancellationToken);
    }

    private static void CopyStateFiles(string directory, string copy)
    {
        foreach (string file in DataDirectoryReplacer.GetEntries(directory).SelectMany(ListFiles))
        {
            string target = Path.Combine(copy, Path.GetRelativePath(directory, file));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            File.Copy(file, target);
        }
    }

    /// <summary>Returns the path itself if it is a file, and otherwise all files below it.</summary>
    private static IEnumerable<string> ListFiles(string path) =>
        File.Exists(path) ? [path] : Directory.EnumerateFiles(path, "*", SearchOption.AllDirectories);
}

using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using DotNext.Net.Cluster.Consensus.Raft;

namespace Cairn.Monitor.Rescue;

/// <summary>The state in the folder of a monitor that is not running.</summary>
/// <param name="Index">The index of the log's last entry.</param>
/// <param name="Term">The newest term that the monitor has heard of.</param>
internal sealed record StoppedMonitor(MonitorState State, long Index, long Term)
{
    /// <summary>The state of a monitor that has lost everything.</summary>
    public static StoppedMonitor Nothing { get; } = new(MonitorState.Empty, 0, 0);

    // No log has this many entries per epoch. So if a monitor comes back with an old folder, its log is not longer than the new one.
    private const long EntriesPerEpochMax = 1000;

    /// <summary>Reads a copy of the folder, so that the monitor can start unchanged if the rescue is abandoned.</summary>
    /// <remarks>
    /// It applies the whole log. The last entries may have been acknowledged, and the monitors that would know are lost.
    /// </remarks>
    public static async Task<StoppedMonitor> ReadAsync(string directory, CancellationToken cancellationToken)
    {
        string copy = FolderSwap.EmptyPlace(directory, "read");
        try
        {
            foreach (string file in FolderSwap.Entries(directory).SelectMany(static e => File.Exists(e)
                ? [e]
                : Directory.EnumerateFiles(e, "*", SearchOption.AllDirectories)))
            {
                string target = Path.Combine(copy, Path.GetRelativePath(directory, file));
                Directory.CreateDirectory(Path.GetDirectoryName(target)!);
                File.Copy(file, target);
            }

            await using MonitorStateMachine machine = await MonitorStateMachine.OpenAsync(copy, cancellationToken);
            await using FlushingWal log = await FlushingWal.OpenAsync(copy, machine, cancellationToken);
            long last = log.LastEntryIndex;
            await log.CommitAsync(last, cancellationToken);
            await log.WaitForApplyAsync(last, cancellationToken);
            return new StoppedMonitor(machine.State, last, ((IPersistentState)log).Term);
        }
        finally
        {
            FolderSwap.Remove(copy);
        }
    }

    /// <summary>
    /// Rebuilds a monitor's folder from a state. The old contents move to a subfolder, because the folder may be a mount point.
    /// </summary>
    /// <returns>The path of that subfolder, or null if there was no state to keep.</returns>
    public async Task<string?> ReplaceAsync(
        string directory, MonitorState state, string name, DateTimeOffset now, CancellationToken cancellationToken)
    {
        string made = FolderSwap.EmptyPlace(directory, "made");
        long index = Math.Max(Index + 1, state.Epoch.Value * EntriesPerEpochMax);
        long term = Math.Max(Term + 1, now.ToUnixTimeSeconds()); // No old monitor's term is this high: elections don't happen every second.
        await MonitorStateMachine.WriteSnapshotAsync(made, state, index, term, cancellationToken);
        await using (MonitorStateMachine machine = await MonitorStateMachine.OpenAsync(made, cancellationToken))
        await using (FlushingWal log = await FlushingWal.OpenAsync(made, machine, cancellationToken))
        {
            await ((IPersistentState)log).UpdateTermAsync(term, resetLastVote: true, cancellationToken);
        }

        MonitorDirectory.SetOwner(made, state.Map!.Fsid, name);
        return FolderSwap.Replace(directory, made, State.Map is null ? null : now);
    }
}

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

    private const string OldPrefix = "old-";

    // No log has this many entries per epoch. So if a monitor comes back with an old folder, its log is not longer than the new one.
    private const long EntriesPerEpochMax = 1000;

    /// <summary>Reads a copy of the folder, so that the monitor can start unchanged if the rescue is abandoned.</summary>
    /// <remarks>
    /// It applies the whole log. The last entries may have been acknowledged, and the monitors that would know are lost.
    /// </remarks>
    public static async Task<StoppedMonitor> ReadAsync(string directory, CancellationToken cancellationToken)
    {
        string copy = EmptyPlace(directory, "read");
        try
        {
            foreach (string file in Entries(directory).SelectMany(static e => File.Exists(e)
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
            Remove(copy);
        }
    }

    /// <summary>
    /// Rebuilds a monitor's folder from a state. The old contents move to a subfolder, because the folder may be a mount point.
    /// </summary>
    /// <returns>The path of that subfolder, or null if there was no state to keep.</returns>
    public async Task<string?> ReplaceAsync(
        string directory, MonitorState state, string name, DateTimeOffset now, CancellationToken cancellationToken)
    {
        string made = EmptyPlace(directory, "made");
        long index = Math.Max(Index + 1, state.Epoch.Value * EntriesPerEpochMax);
        long term = Math.Max(Term + 1, now.ToUnixTimeSeconds()); // No old monitor's term is this high: elections don't happen every second.
        await MonitorStateMachine.WriteSnapshotAsync(made, state, index, term, cancellationToken);
        await using (MonitorStateMachine machine = await MonitorStateMachine.OpenAsync(made, cancellationToken))
        await using (FlushingWal log = await FlushingWal.OpenAsync(made, machine, cancellationToken))
        {
            await ((IPersistentState)log).UpdateTermAsync(term, resetLastVote: true, cancellationToken);
        }

        MonitorDirectory.SetOwner(made, state.Map!.Fsid, name);
        string[] there = [.. Entries(directory)];
        string? old = State.Map is null ? null : Path.Combine(directory, $"{OldPrefix}{now.UtcDateTime:yyyyMMdd-HHmmss}");
        string left = old ?? EmptyPlace(directory, "left");
        Directory.CreateDirectory(left);
        Move(there, left, isArriving: false);
        Move(Entries(made), directory, isArriving: true);
        Remove(made);
        if (old is null)
        {
            Remove(left);
        }

        return old;
    }

    /// <summary>The fsid file leaves first and arrives last, so that a monitor can only start in a complete folder.</summary>
    private static void Move(IEnumerable<string> entries, string to, bool isArriving)
    {
        foreach (string entry in entries.OrderBy(e => MonitorDirectory.IsOwnersMark(e) == isArriving).ToArray())
        {
            Directory.Move(entry, Path.Combine(to, Path.GetFileName(entry)));
        }
    }

    /// <summary>What a monitor has in its folder, without what rescues left there.</summary>
    private static IEnumerable<string> Entries(string directory) => !Directory.Exists(directory) ? [] :
        Directory.GetFileSystemEntries(directory).Where(static e => Path.GetFileName(e) is var name
            && name[0] != '.' && name is not (FolderLock.Name or MonitorDirectory.LostAndFound)
            && !name.StartsWith(OldPrefix, StringComparison.Ordinal));

    /// <summary>Returns an unused path on the same file system as the folder.</summary>
    private static string EmptyPlace(string directory, string purpose)
    {
        string path = Path.Combine(directory, $".{purpose}");
        Remove(path);
        return path;
    }

    private static void Remove(string path)
    {
        if (Directory.Exists(path))
        {
            Directory.Delete(path, recursive: true);
        }
    }
}

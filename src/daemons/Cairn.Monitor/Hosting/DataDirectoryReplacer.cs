using Cairn.Linux;
using Cairn.Security;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Replaces the contents of a monitor's data directory. All work is done inside the directory, which may be a mount
/// point.
/// </summary>
/// <remarks>
/// The fsid file is moved out first and moved in last. A monitor does not start without it, so it never starts from a
/// directory that an interrupted replacement has left incomplete.
/// </remarks>
internal static class DataDirectoryReplacer
{
    private const string OldPrefix = "old-";

    /// <summary>Replaces the contents of the directory with those of <paramref name="staged"/>.</summary>
    /// <param name="directory">The monitor's data directory.</param>
    /// <param name="staged">A path from <see cref="GetScratchPath"/>.</param>
    /// <param name="backupTime">
    /// The timestamp for the name of the subdirectory that keeps the old contents, or null to delete them.
    /// </param>
    /// <returns>The path of that subdirectory, or null if there is none.</returns>
    public static string? Replace(string directory, string staged, DateTimeOffset? backupTime)
    {
        string[] existing = [.. GetEntries(directory)];
        string? backupPath = null;
        if (backupTime is not null)
        {
            backupPath = Path.Combine(directory, $"{OldPrefix}{backupTime.Value.UtcDateTime:yyyyMMdd-HHmmss}");
        }

        // The old contents are moved aside in either case. Without a backup, they are deleted at the end.
        string oldContentsPath = backupPath ?? GetScratchPath(directory, "left");
        Directory.CreateDirectory(oldContentsPath);

        SwapContents(directory, existing, staged, oldContentsPath);

        DeleteDirectoryIfExists(staged);
        if (backupPath is null)
        {
            DeleteDirectoryIfExists(oldContentsPath);
        }

        return backupPath;
    }

    /// <summary>
    /// Moves the directory's existing entries to the old contents' path, and the staged entries into their place.
    /// </summary>
    private static void SwapContents(string directory, string[] existing, string staged, string oldContentsPath)
    {
        // The names of the new files must be durable before the fsid file declares the directory complete.
        foreach (string subdirectory in Directory.EnumerateDirectories(staged, "*", SearchOption.AllDirectories))
        {
            DirectorySync.Sync(subdirectory);
        }

        // A monitor does not start without the fsid file. Moving that file out first and in last keeps the monitor from
        // starting with a mix of old and new contents.
        string[] outgoingFsidFirst = [.. existing.OrderByDescending(MonitorDirectory.IsFsidFile)];
        MoveEntries(outgoingFsidFirst, oldContentsPath);

        string[] incomingFsidLast = [.. GetEntries(staged).OrderBy(MonitorDirectory.IsFsidFile)];
        MoveEntries(incomingFsidLast, directory);
    }

    /// <summary>
    /// Returns the entries that make up the monitor's state. A replacement leaves all others in place.
    /// </summary>
    public static IEnumerable<string> GetEntries(string directory) =>
        Directory.Exists(directory) ? Directory.GetFileSystemEntries(directory).Where(IsState) : [];

    /// <summary>Returns an unused path on the same file system as the directory.</summary>
    public static string GetScratchPath(string directory, string purpose)
    {
        string path = Path.Combine(directory, $".{purpose}");
        DeleteDirectoryIfExists(path);
        return path;
    }

    public static void DeleteDirectoryIfExists(string path)
    {
        if (Directory.Exists(path))
        {
            Directory.Delete(path, recursive: true);
        }
    }

    private static bool IsState(string path)
    {
        string name = Path.GetFileName(path);

        // After a CA rotation, the renewed certificate is the only one that the cluster accepts from this monitor.
        if (name is EntityIdentity.RenewedFileName or DataDirectoryLock.Name or MonitorDirectory.LostAndFound)
        {
            return false;
        }

        bool isScratch = name.StartsWith('.');
        return !isScratch && !name.StartsWith(OldPrefix, StringComparison.Ordinal);
    }

    /// <summary>Makes each move durable before the next one, so that a power loss cannot reorder them.</summary>
    private static void MoveEntries(string[] paths, string targetDirectory)
    {
        foreach (string path in paths)
        {
            string target = Path.Combine(targetDirectory, Path.GetFileName(path));
            Directory.Move(path, target);
            DirectorySync.Sync(targetDirectory);
            DirectorySync.SyncParent(path);
        }
    }
}

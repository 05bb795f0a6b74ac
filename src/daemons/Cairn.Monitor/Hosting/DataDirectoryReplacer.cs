namespace Cairn.Monitor.Hosting;

/// <summary>
/// Replaces the contents of a monitor's data directory. All work is done inside the directory, which may be a mount point.
/// </summary>
internal static class DataDirectoryReplacer
{
    private const string OldPrefix = "old-";

    /// <summary>Replaces the contents of the directory with those of <paramref name="staged"/>.</summary>
    /// <param name="directory">The monitor's data directory.</param>
    /// <param name="staged">A path from <see cref="GetScratchPath"/>.</param>
    /// <param name="backupTime">The timestamp for the name of the subdirectory that keeps the old contents, or null to delete them.</param>
    /// <returns>The path of that subdirectory, or null if there is none.</returns>
    public static string? Replace(string directory, string staged, DateTimeOffset? backupTime)
    {
        string[] existing = [.. GetEntries(directory)];
        string? old = backupTime is { } now ? Path.Combine(directory, $"{OldPrefix}{now.UtcDateTime:yyyyMMdd-HHmmss}") : null;
        string oldContentsPath = old ?? GetScratchPath(directory, "left");
        Directory.CreateDirectory(oldContentsPath);
        MoveEntries(existing, oldContentsPath, isIncoming: false);
        MoveEntries(GetEntries(staged), directory, isIncoming: true);
        DeleteDirectoryIfExists(staged);
        if (old is null)
        {
            DeleteDirectoryIfExists(oldContentsPath);
        }

        return old;
    }

    /// <summary>Returns the monitor's own entries in its directory, excluding those left by earlier replacements.</summary>
    public static IEnumerable<string> GetEntries(string directory) => !Directory.Exists(directory) ? [] :
        Directory.GetFileSystemEntries(directory).Where(static e => Path.GetFileName(e) is var name
            && name[0] != '.' && name is not (DataDirectoryLock.Name or MonitorDirectory.LostAndFound)
            && !name.StartsWith(OldPrefix, StringComparison.Ordinal));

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

    /// <summary>
    /// Moves entries. The fsid file is moved out first and moved in last, so that a monitor never starts from an incomplete directory.
    /// </summary>
    private static void MoveEntries(IEnumerable<string> paths, string to, bool isIncoming)
    {
        foreach (string entry in paths.OrderBy(e => MonitorDirectory.IsFsidFile(e) == isIncoming).ToArray())
        {
            Directory.Move(entry, Path.Combine(to, Path.GetFileName(entry)));
        }
    }
}

namespace Cairn.Monitor.Hosting;

/// <summary>Gives a monitor's folder other contents. All of it happens within the folder, which may be a mount point.</summary>
internal static class FolderSwap
{
    private const string OldPrefix = "old-";

    /// <summary>Puts what <paramref name="made"/> has in the place of what the folder has.</summary>
    /// <param name="directory">The monitor's folder.</param>
    /// <param name="made">A path from <see cref="EmptyPlace"/>.</param>
    /// <param name="keptAt">The time after which the subfolder with the old contents is named. Null: they are deleted.</param>
    /// <returns>The path of that subfolder, if there is one.</returns>
    public static string? Replace(string directory, string made, DateTimeOffset? keptAt)
    {
        string[] there = [.. Entries(directory)];
        string? old = keptAt is { } now ? Path.Combine(directory, $"{OldPrefix}{now.UtcDateTime:yyyyMMdd-HHmmss}") : null;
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

    /// <summary>What a monitor has in its folder, without what swaps left there.</summary>
    public static IEnumerable<string> Entries(string directory) => !Directory.Exists(directory) ? [] :
        Directory.GetFileSystemEntries(directory).Where(static e => Path.GetFileName(e) is var name
            && name[0] != '.' && name is not (FolderLock.Name or MonitorDirectory.LostAndFound)
            && !name.StartsWith(OldPrefix, StringComparison.Ordinal));

    /// <summary>Returns an unused path on the same file system as the folder.</summary>
    public static string EmptyPlace(string directory, string purpose)
    {
        string path = Path.Combine(directory, $".{purpose}");
        Remove(path);
        return path;
    }

    public static void Remove(string path)
    {
        if (Directory.Exists(path))
        {
            Directory.Delete(path, recursive: true);
        }
    }

    /// <summary>The fsid goes first and comes last: a monitor starts in none but a whole folder.</summary>
    private static void Move(IEnumerable<string> entries, string to, bool isArriving)
    {
        foreach (string entry in entries.OrderBy(e => MonitorDirectory.IsOwnersMark(e) == isArriving).ToArray())
        {
            Directory.Move(entry, Path.Combine(to, Path.GetFileName(entry)));
        }
    }
}

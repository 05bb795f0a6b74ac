using System.Collections.Concurrent;

namespace Cairn.Transfer;

/// <summary>
/// The directories of a tree being downloaded. They are created on first use, possibly by concurrent tasks, and must
/// never be symbolic links.
/// </summary>
internal sealed class DownloadDirectoryCreator(string root)
{
    /// <summary>
    /// The mode of a directory that is still being filled: only the owner has access. The sticky bit has no effect
    /// then, and marks directories that an interrupted run left behind.
    /// </summary>
    private const UnixFileMode IncompleteMode =
        UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute | UnixFileMode.StickyBit;

    /// <summary>The prepared directories, and whether each is new.</summary>
    private readonly ConcurrentDictionary<string, bool> _prepared = new();

    /// <summary>Creates a directory below the root, and its parents, unless they exist.</summary>
    /// <exception cref="AdminException">A directory in the path is a symbolic link.</exception>
    public void EnsureDirectory(string directory)
    {
        if (directory == root || _prepared.ContainsKey(directory))
        {
            return;
        }

        EnsureDirectory(Path.GetDirectoryName(directory)!);

        bool isNew = !Directory.Exists(directory) || IsIncomplete(directory);
        DirectoryInfo created = Directory.CreateDirectory(directory, IncompleteMode);
        if (created.LinkTarget is not null)
        {
            throw new AdminException(ErrorCode.UnsafePath, $"refusing to write through symbolic link {directory}");
        }

        // The directory is registered only after the check for a link, because other tasks write into it as soon as
        // they find it registered.
        _prepared.AddOrUpdate(directory, isNew, (_, wasNew) => wasNew || isNew);
    }

    /// <summary>
    /// Gives the new directories the default permissions. This is done last, because only then is it known which
    /// directories are restricted.
    /// </summary>
    /// <param name="excluded">The directories that have their own permissions.</param>
    public void ApplyDefaultPermissions(IReadOnlySet<string> excluded)
    {
        foreach ((string directory, bool isNew) in _prepared)
        {
            if (isNew && !excluded.Contains(directory))
            {
                UnixFileMode setGroupBit = File.GetUnixFileMode(directory) & UnixFileMode.SetGroup;
                File.SetUnixFileMode(directory, setGroupBit | FileModeInfo.DefaultDirectoryPermissions);
            }
        }
    }

    /// <summary>
    /// Whether a directory has <see cref="IncompleteMode"/>, apart from the setgid bit, which it may have inherited.
    /// </summary>
    private static bool IsIncomplete(string directory) =>
        (File.GetUnixFileMode(directory) & ~UnixFileMode.SetGroup) == IncompleteMode;
}

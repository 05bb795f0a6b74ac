using System.Collections.Concurrent;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Objects;

/// <summary>The directories of a tree that is being fetched: made when first needed, by many at once, and never a symbolic link.</summary>
internal sealed class TreeFolders(string root)
{
    /// <summary>
    /// The mode of a directory that is still being filled: only the owner has access. The sticky bit has no effect then, and marks
    /// directories that an interrupted run left behind.
    /// </summary>
    private const UnixFileMode Unfinished = UnixFileMode.UserRead | UnixFileMode.UserWrite
        | UnixFileMode.UserExecute | UnixFileMode.StickyBit;

    /// <summary>The prepared directories, and whether each is new.</summary>
    private readonly ConcurrentDictionary<string, bool> _prepared = new();

    /// <exception cref="CliException">A directory on the way is a symbolic link.</exception>
    public void Prepare(string folder)
    {
        if (folder == root || _prepared.ContainsKey(folder))
        {
            return;
        }

        Prepare(Path.GetDirectoryName(folder)!);
        bool isNew = !Directory.Exists(folder) || (File.GetUnixFileMode(folder) & ~UnixFileMode.SetGroup) == Unfinished;
        if (Directory.CreateDirectory(folder, Unfinished).LinkTarget is not null)
        {
            throw new CliException(ErrorCode.UnsafePath, $"{folder} is a symbolic link: nothing is written through it");
        }

        // Register it only after the check, because other tasks write into it as soon as they find it here.
        _prepared.AddOrUpdate(folder, isNew, (_, wasNew) => wasNew || isNew);
    }

    /// <summary>
    /// Gives the new directories their usual permissions. This comes last, because only then is it known which ones are restricted.
    /// </summary>
    /// <param name="others">The directories that have their own permissions.</param>
    public void Open(IReadOnlySet<string> others)
    {
        foreach ((string folder, bool isNew) in _prepared)
        {
            if (isNew && !others.Contains(folder))
            {
                File.SetUnixFileMode(folder, (File.GetUnixFileMode(folder) & UnixFileMode.SetGroup) | FileKind.UsualFolderPermissions);
            }
        }
    }
}

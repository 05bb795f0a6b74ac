using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>
/// Resolves paths as the kernel, and therefore the shell, does. .NET removes "NAME/.." from the text before it opens a
/// path, and so reaches a different file if NAME is a symbolic link.
/// </summary>
public static class KernelPath
{
    private const int MaxLinks = 40;

    /// <summary>Returns a path that means the same to .NET as <paramref name="path"/> does to the kernel.</summary>
    /// <exception cref="IOException">A directory in front of a ".." cannot be resolved.</exception>
    public static string ResolveParents(string path)
    {
        string[] names = path.Split('/');
        int lastParent = Array.LastIndexOf(names, "..");
        if (lastParent < 0)
        {
            return path;
        }

        string throughLastParent = string.Join('/', names[..(lastParent + 1)]);
        string remainder = string.Join('/', names[(lastParent + 1)..]);
        return Path.Join(GetRealPath(throughLastParent), remainder);
    }

    /// <summary>Follows symbolic links to a file, which need not exist.</summary>
    /// <returns>The absolute path, or null if a link stands for an open file descriptor, as /dev/fd/3 does.</returns>
    /// <exception cref="IOException">
    /// A directory cannot be resolved, a link is unsafe, or the links form a loop.
    /// </exception>
    public static string? FollowLinks(string path)
    {
        for (int links = 0; links <= MaxLinks; links++)
        {
            // Only the directory is resolved here, because the file itself may not exist.
            string? parent = Path.GetDirectoryName(path);
            string directory = GetRealPath(string.IsNullOrEmpty(parent) ? "." : parent);
            path = Path.Join(directory, Path.GetFileName(path));

            string? target = new FileInfo(path).LinkTarget;
            if (target is null)
            {
                return path;
            }

            // A link in /proc, to which /dev/fd leads, refers to an open file rather than to a path.
            if (directory.StartsWith("/proc/", StringComparison.Ordinal))
            {
                return null;
            }

            RequireSafeLink(path, directory);
            path = Path.Combine(directory, target);
        }

        throw new IOException($"{path}: too many levels of symbolic links");
    }

    /// <summary>Returns the absolute path of a directory, without symbolic links.</summary>
    public static string GetRealPath(string directory) =>
        Libc.realpath(directory, buffer: 0)
        ?? throw new DirectoryNotFoundException(
            $"cannot open the directory {directory}: {Marshal.GetLastPInvokeErrorMessage()}"
        );

    /// <summary>
    /// Applies the kernel's rule <c>fs.protected_symlinks</c>, which reading a link would otherwise bypass. In a
    /// directory such as /tmp, another user could direct this process to any file. As in the kernel, the rule covers
    /// only a link at the end of a path.
    /// </summary>
    private static void RequireSafeLink(string link, string directory)
    {
        bool isShared = File.GetUnixFileMode(directory).HasFlag(UnixFileMode.StickyBit | UnixFileMode.OtherWrite);
        if (!isShared)
        {
            return;
        }

        uint owner = FileStatus.GetOwner(link);
        if (owner != Libc.geteuid() && owner != FileStatus.GetOwner(directory))
        {
            throw new IOException($"{link} is another user's symbolic link in a shared directory; use another path");
        }
    }
}

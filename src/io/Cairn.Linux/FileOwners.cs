namespace Cairn.Linux;

/// <summary>A key that root issues anew has to stay readable for the daemon, which runs as another user.</summary>
public static class FileOwners
{
    private const int CurrentFolder = -100;
    private const uint UserAndGroup = 0x8 | 0x10;

    private const UnixFileMode MostOpen = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead;

    /// <summary>Gives a file the user, group and mode of another, if that exists and this process may.</summary>
    public static void Copy(string from, string to)
    {
        if (Libc.statx(CurrentFolder, from, 0, UserAndGroup, out FileStatus stat) == 0 && Libc.chown(to, stat.User, stat.Group) == 0)
        {
            File.SetUnixFileMode(to, File.GetUnixFileMode(from) & MostOpen);
        }
    }
}

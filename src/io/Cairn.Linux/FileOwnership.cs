namespace Cairn.Linux;

/// <summary>Preserves file ownership, so that a key reissued by root stays readable for the daemon, which runs as another user.</summary>
public static class FileOwnership
{
    private const int AtCurrentDirectory = -100;
    private const uint UserAndGroup = 0x8 | 0x10;

    private const UnixFileMode MostPermissiveMode = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead;

    /// <summary>Copies the owner, group and mode of one file to another, if the source exists and this process has permission.</summary>
    public static void Copy(string from, string to)
    {
        if (Libc.statx(AtCurrentDirectory, from, 0, UserAndGroup, out FileStatus stat) == 0 && Libc.chown(to, stat.User, stat.Group) == 0)
        {
            File.SetUnixFileMode(to, File.GetUnixFileMode(from) & MostPermissiveMode);
        }
    }
}

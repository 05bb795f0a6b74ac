using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Linux;

/// <summary>
/// Preserves file ownership, so that a key reissued by root stays readable for the daemon, which runs as another user.
/// </summary>
public static class FileOwnership
{
    private const int AtCurrentDirectory = -100;
    private const uint UserAndGroup = 0x8 | 0x10;
    private const int MaxXattrBytes = 64 << 10;
    private const string AclXattr = "system.posix_acl_access";

    private const UnixFileMode MostPermissiveMode =
        UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead;

    /// <summary>
    /// Copies the owner, group and mode of one file to another, if the source exists and this process has permission.
    /// </summary>
    public static void Copy(string from, string to)
    {
        if (
            Libc.statx(AtCurrentDirectory, from, 0, UserAndGroup, out FileStatus stat) == 0
            && Libc.chown(to, stat.User, stat.Group) == 0
        )
        {
            File.SetUnixFileMode(to, File.GetUnixFileMode(from) & MostPermissiveMode);
        }
    }

    /// <summary>
    /// Gives an open file the owner, group, mode and ACL of the file that it will replace, as far as this process may.
    /// If the group or the ACL cannot be kept, the group gets no permissions.
    /// </summary>
    public static void Inherit(string from, SafeFileHandle to)
    {
        const uint Unchanged = uint.MaxValue,
            Mode = 0x2,
            Permissions = 0x1FF,
            GroupPermissions = 0x38;
        if (Libc.statx(AtCurrentDirectory, from, 0, UserAndGroup | Mode, out FileStatus stat) == 0)
        {
            bool keepsGroup =
                Libc.fchown(to, stat.User, stat.Group) == 0 || Libc.fchown(to, Unchanged, stat.Group) == 0;
            byte[] acl = new byte[MaxXattrBytes];
            if (keepsGroup && Libc.getxattr(from, AclXattr, acl, acl.Length) is > 0 and var length)
            {
                // With an ACL, the group bits are only its mask.
                keepsGroup = Libc.fsetxattr(to, AclXattr, acl, length, flags: 0) == 0;
            }

            // Not every file system has modes.
            _ = Libc.fchmod(to, stat.Mode & Permissions & ~(keepsGroup ? 0 : GroupPermissions));
        }
    }

    /// <summary>
    /// Makes root access files as the owner of a directory would. The owner can then use what root creates there, and
    /// cannot reach the files of other users through symbolic links. Other users are not affected.
    /// </summary>
    /// <param name="work">It must stay on this thread.</param>
    public static T RunAsOwner<T>(string directory, Func<T> work)
    {
        if (Libc.statx(AtCurrentDirectory, directory, 0, UserAndGroup, out FileStatus stat) != 0 || Libc.geteuid() != 0)
        {
            return work();
        }

        uint[] groups = ReplaceThreadGroups([]);
        (uint group, uint user) = (Libc.setfsgid(stat.Group), Libc.setfsuid(stat.User));
        try
        {
            return work();
        }
        finally
        {
            _ = (Libc.setfsuid(user), Libc.setfsgid(group));
            ReplaceThreadGroups(groups);
        }
    }

    /// <summary>
    /// Makes the system calls directly, because the C library would change the supplementary groups of every thread.
    /// </summary>
    /// <returns>The previous groups.</returns>
    private static unsafe uint[] ReplaceThreadGroups(uint[] groups)
    {
        nint getGroups = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 115 : 158;
        uint[] previous = new uint[Libc.syscall(getGroups, 0, 0, 0, 0, 0, 0)];
        fixed (
            uint* from = previous,
                to = groups
        )
        {
            return
                previous.Length + groups.Length == 0
                || (
                    Libc.syscall(getGroups, previous.Length, (nint)from, 0, 0, 0, 0) >= 0
                    && Libc.syscall(getGroups + 1, groups.Length, (nint)to, 0, 0, 0, 0) == 0
                )
                ? previous
                : throw new IOException(
                    $"cannot drop the supplementary groups: {Marshal.GetLastPInvokeErrorMessage()}"
                );
        }
    }
}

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
    /// <param name="to">An open file, because the directory's owner could replace a path with a symbolic link.</param>
    public static void Copy(string from, SafeFileHandle to)
    {
        if (Libc.statx(AtCurrentDirectory, from, flags: 0, UserAndGroup, out FileStatus stat) != 0)
        {
            return;
        }

        bool hasCopiedOwner = Libc.fchown(to, stat.User, stat.Group) == 0;
        if (hasCopiedOwner)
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
        const uint WantMode = 0x2;
        const uint AllPermissions = 0b111_111_111;
        const uint GroupPermissions = 0b000_111_000;
        if (Libc.statx(AtCurrentDirectory, from, flags: 0, UserAndGroup | WantMode, out FileStatus stat) != 0)
        {
            return;
        }

        bool mayKeepGroupPermissions = TryCopyOwnershipAndAcl(from, to, stat);

        uint mode = stat.Mode & AllPermissions;
        if (!mayKeepGroupPermissions)
        {
            mode &= ~GroupPermissions;
        }

        // A failure is ignored, because not every file system has modes.
        _ = Libc.fchmod(to, mode);
    }

    /// <returns>Whether the group and the ACL were kept, so that the group's permissions mean the same.</returns>
    private static bool TryCopyOwnershipAndAcl(string from, SafeFileHandle to, FileStatus original)
    {
        if (!TrySetOwner(to, original.User, original.Group))
        {
            return false;
        }

        // If the file has an ACL, its group bits are only the ACL's mask, so they must not be copied without it.
        return TryCopyAcl(from, to);
    }

    /// <summary>
    /// Makes root access files as the owner of a directory would. The owner can then use what root creates there, and
    /// cannot reach the files of other users through symbolic links. Other users are not affected.
    /// </summary>
    /// <param name="work">The file accesses. They must stay on this thread.</param>
    public static T RunAsOwner<T>(string directory, Func<T> work)
    {
        // If the directory's owner cannot be read, or the process is not root, the work runs with unchanged rights.
        const uint Root = 0;
        bool hasOwner = Libc.statx(AtCurrentDirectory, directory, flags: 0, UserAndGroup, out FileStatus stat) == 0;
        if (!hasOwner || Libc.geteuid() != Root)
        {
            return work();
        }

        // This thread alone drops root's supplementary groups, and uses the owner's IDs for file access only. Each call
        // returns the previous value.
        uint[] previousGroups = ReplaceThreadGroups([]);
        uint previousGroup = Libc.setfsgid(stat.Group);
        uint previousUser = Libc.setfsuid(stat.User);
        try
        {
            return work();
        }
        finally
        {
            _ = Libc.setfsuid(previousUser);
            _ = Libc.setfsgid(previousGroup);
            ReplaceThreadGroups(previousGroups);
        }
    }

    /// <summary>Sets a file's user and group or, if that fails, only its group.</summary>
    /// <returns>Whether the group was set.</returns>
    private static bool TrySetOwner(SafeFileHandle file, uint user, uint group)
    {
        const uint Unchanged = uint.MaxValue;
        if (Libc.fchown(file, user, group) == 0)
        {
            return true;
        }

        return Libc.fchown(file, Unchanged, group) == 0;
    }

    /// <returns>False if the source has an ACL that could not be set on the other file.</returns>
    private static bool TryCopyAcl(string from, SafeFileHandle to)
    {
        byte[] acl = new byte[MaxXattrBytes];
        nint length = Libc.getxattr(from, AclXattr, acl, acl.Length);
        if (length <= 0)
        {
            return true;
        }

        return Libc.fsetxattr(to, AclXattr, acl, length, flags: 0) == 0;
    }

    /// <summary>
    /// Replaces the supplementary groups of this thread. It makes the system calls directly, because the C library
    /// would change the groups of every thread.
    /// </summary>
    /// <returns>The previous groups.</returns>
    private static uint[] ReplaceThreadGroups(uint[] groups)
    {
        uint[] previous = GetThreadGroups();
        if (previous.Length > 0 || groups.Length > 0)
        {
            SetThreadGroups(groups);
        }

        return previous;
    }

    /// <summary>Returns the supplementary groups of the calling thread.</summary>
    private static unsafe uint[] GetThreadGroups()
    {
        // These are the system call numbers of getgroups on x86-64 and on ARM64.
        nint getGroupsCall = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 115 : 158;

        // Without a buffer, getgroups returns only the number of groups, and cannot fail. It takes just a size and a
        // buffer, so the other four arguments are padding.
        nint count = Libc.syscall(getGroupsCall, 0, 0, 0, 0, 0, 0);
        uint[] groups = new uint[count];
        if (groups.Length == 0)
        {
            return groups;
        }

        fixed (uint* start = groups)
        {
            nint result = Libc.syscall(getGroupsCall, groups.Length, (nint)start, 0, 0, 0, 0);
            if (result < 0)
            {
                throw CreateGroupsException();
            }
        }

        return groups;
    }

    private static unsafe void SetThreadGroups(uint[] groups)
    {
        // These are the system call numbers of setgroups on x86-64 and on ARM64.
        nint setGroupsCall = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 116 : 159;
        fixed (uint* start = groups)
        {
            nint result = Libc.syscall(setGroupsCall, groups.Length, (nint)start, 0, 0, 0, 0);
            if (result != 0)
            {
                throw CreateGroupsException();
            }
        }
    }

    private static IOException CreateGroupsException() =>
        new($"cannot drop the supplementary groups: {Marshal.GetLastPInvokeErrorMessage()}");
}

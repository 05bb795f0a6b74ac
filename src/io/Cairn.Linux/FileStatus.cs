using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>The kernel's <c>struct statx</c>, the same on all architectures.</summary>
[StructLayout(LayoutKind.Explicit, Size = 256)]
public struct FileStatus
{
    private const int WorkingDirectory = -100;
    private const int NoFollow = 0x100;
    private const uint WantType = 0x1;
    private const uint WantLinks = 0x4;
    private const uint WantUser = 0x8;
    private const uint WantInode = 0x100;
    private const int TypeMask = 0xF000;
    private const int SocketType = 0xC000;
    private const int BlockDeviceType = 0x6000;

    [FieldOffset(16)]
    public uint Links;

    [FieldOffset(20)]
    public uint User;

    [FieldOffset(24)]
    public uint Group;

    [FieldOffset(28)]
    public ushort Mode;

    [FieldOffset(32)]
    public ulong Inode;

    [FieldOffset(48)]
    public long Blocks;

    [FieldOffset(128)]
    public uint RdevMajor;

    [FieldOffset(132)]
    public uint RdevMinor;

    [FieldOffset(136)]
    public uint Major;

    [FieldOffset(140)]
    public uint Minor;

    /// <summary>Whether the path is a socket. A symbolic link is not followed.</summary>
    public static bool IsSocket(string path)
    {
        if (Libc.statx(WorkingDirectory, path, NoFollow, WantType, out FileStatus status) != 0)
        {
            return false;
        }

        return (status.Mode & TypeMask) == SocketType;
    }

    /// <summary>Whether the file exists, and has no other hard link. A symbolic link is not followed.</summary>
    public static bool HasOneName(string path)
    {
        if (Libc.statx(WorkingDirectory, path, NoFollow, WantLinks, out FileStatus status) != 0)
        {
            return false;
        }

        return status.Links == 1;
    }

    /// <summary>Returns the user ID of a file's owner. A symbolic link is not followed.</summary>
    /// <exception cref="IOException">The file does not exist, or cannot be examined.</exception>
    public static uint GetOwner(string path)
    {
        if (Libc.statx(WorkingDirectory, path, NoFollow, WantUser, out FileStatus status) != 0)
        {
            throw new IOException($"cannot examine {path}: {Marshal.GetLastPInvokeErrorMessage()}");
        }

        return status.User;
    }

    /// <summary>Returns the number of the block device that a path leads to, or null if it leads to none.</summary>
    public static (uint Major, uint Minor)? GetBlockDevice(string path)
    {
        if (Libc.statx(WorkingDirectory, path, flags: 0, WantType, out FileStatus status) != 0)
        {
            return null;
        }

        bool isBlockDevice = (status.Mode & TypeMask) == BlockDeviceType;
        return isBlockDevice ? (status.RdevMajor, status.RdevMinor) : null;
    }

    /// <summary>Whether both paths lead to the same existing file. Symbolic links are followed.</summary>
    public static bool IsSameFile(string path, string otherPath)
    {
        if (Libc.statx(WorkingDirectory, path, flags: 0, WantInode, out FileStatus file) != 0)
        {
            return false;
        }

        if (Libc.statx(WorkingDirectory, otherPath, flags: 0, WantInode, out FileStatus other) != 0)
        {
            return false;
        }

        bool isSameDevice = file.Major == other.Major && file.Minor == other.Minor;
        return isSameDevice && file.Inode == other.Inode;
    }
}

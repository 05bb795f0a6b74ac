using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>The kernel's <c>struct statx</c>, the same on all architectures.</summary>
[StructLayout(LayoutKind.Explicit, Size = 256)]
public struct FileStatus
{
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
        const int WorkingDirectory = -100,
            NoFollow = 0x100,
            WantType = 1,
            TypeMask = 0xF000,
            SocketType = 0xC000;
        return Libc.statx(WorkingDirectory, path, NoFollow, WantType, out FileStatus status) == 0
            && (status.Mode & TypeMask) == SocketType;
    }

    /// <summary>Returns the number of the block device that a path leads to, or null if it leads to none.</summary>
    public static (uint Major, uint Minor)? GetBlockDevice(string path)
    {
        const int WorkingDirectory = -100,
            WantType = 1,
            TypeMask = 0xF000,
            BlockType = 0x6000;
        return
            Libc.statx(WorkingDirectory, path, 0, WantType, out FileStatus status) == 0
            && (status.Mode & TypeMask) == BlockType
            ? (status.RdevMajor, status.RdevMinor)
            : null;
    }

    /// <summary>Whether both paths lead to the same existing file. Symbolic links are followed.</summary>
    public static bool IsSameFile(string path, string otherPath)
    {
        const int WorkingDirectory = -100,
            WantInode = 0x100;
        return Libc.statx(WorkingDirectory, path, 0, WantInode, out FileStatus a) == 0
            && Libc.statx(WorkingDirectory, otherPath, 0, WantInode, out FileStatus b) == 0
            && (a.Major, a.Minor, a.Inode) == (b.Major, b.Minor, b.Inode);
    }
}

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

    [FieldOffset(48)]
    public long Blocks;

    [FieldOffset(128)]
    public uint OwnMajor;

    [FieldOffset(132)]
    public uint OwnMinor;

    [FieldOffset(136)]
    public uint Major;

    [FieldOffset(140)]
    public uint Minor;
}

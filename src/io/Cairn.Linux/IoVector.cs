using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>struct iovec.</summary>
[StructLayout(LayoutKind.Sequential)]
public unsafe struct IoVector
{
    public byte* Start;
    public nint Length;
}

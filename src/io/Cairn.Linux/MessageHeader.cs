using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>struct msghdr.</summary>
[StructLayout(LayoutKind.Sequential)]
public unsafe struct MessageHeader
{
    public void* Name;
    public uint NameLength;
    public IoVector* Parts;
    public nint PartCount;
    public void* Control;
    public nint ControlLength;
    public int Flags;
}

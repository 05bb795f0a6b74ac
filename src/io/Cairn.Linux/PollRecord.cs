using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary><c>struct pollfd</c>.</summary>
[StructLayout(LayoutKind.Sequential)]
public record struct PollRecord(int Descriptor, short Asked, short Events = 0);

using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary><c>struct pollfd</c>.</summary>
[StructLayout(LayoutKind.Sequential)]
public record struct PollDescriptor(int Descriptor, short RequestedEvents, short ReturnedEvents = 0);

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>Builds the requests to the kernel's nbd driver.</summary>
/// <remarks>Source: Linux, <c>include/uapi/linux/nbd-netlink.h</c> and <c>genetlink.h</c>.</remarks>
internal static class NbdRequests
{
    public const string Family = "nbd";

    // The control family, which resolves the other families' numbers, and its command and attributes.
    private const ushort Control = 0x10;
    private const byte GetFamily = 3;
    private const ushort FamilyId = 1;
    private const ushort FamilyName = 2;

    // What a list of sockets is made of.
    private const ushort SocketItem = 1;
    private const ushort SocketDescriptor = 1;

    /// <summary>
    /// How long requests wait for a new socket after the last one died. It is long because somebody may have to repair something first.
    /// </summary>
    private static readonly TimeSpan s_deadMax = TimeSpan.FromHours(24);

    private enum Command : byte
    {
        Connect = 1,
        Disconnect = 2,
        Reconfigure = 3,
    }

    private enum Attribute : ushort
    {
        Index = 1,
        Size = 2,
        BlockSize = 3,
        Timeout = 4,
        ServerFlags = 5,
        Sockets = 7,
        DeadTimeout = 8,
        Backend = 10,
    }

    public static NetlinkRequest FindFamily(uint sequence) =>
        new NetlinkRequest(Control, GetFamily, sequence).Add(FamilyName, Family);

    public static ushort? FamilyOf(NetlinkAnswer answer) => answer.UInt16(FamilyId);

    /// <summary>Makes a device that is served through the socket. The answer has its number.</summary>
    public static NetlinkRequest Connect(ushort family, uint sequence, DeviceSetup setup, int socket) =>
        new NetlinkRequest(family, (byte)Command.Connect, sequence)
            .Add((ushort)Attribute.Size, (ulong)setup.Size)
            .Add((ushort)Attribute.BlockSize, (ulong)DeviceSetup.BlockBytes)
            .Add((ushort)Attribute.Timeout, 0UL) // A request may take as long as an outage does.
            .Add((ushort)Attribute.DeadTimeout, (ulong)s_deadMax.TotalSeconds)
            .Add((ushort)Attribute.ServerFlags, (ulong)setup.Flags)
            .Add((ushort)Attribute.Backend, setup.Backend)
            .Add((ushort)Attribute.Sockets, sockets => AddSocket(sockets, socket));

    public static int? DeviceOf(NetlinkAnswer answer) => (int?)answer.UInt32((ushort)Attribute.Index);

    /// <summary>Gives a device another socket in the place of one that is dead. If none is, the kernel drops it without a word.</summary>
    public static NetlinkRequest Reconnect(ushort family, uint sequence, int device, string backend, int socket) =>
        Reconfigure(family, sequence, device, backend).Add((ushort)Attribute.Sockets, sockets => AddSocket(sockets, socket));

    public static NetlinkRequest Resize(ushort family, uint sequence, int device, string backend, long size) =>
        Reconfigure(family, sequence, device, backend).Add((ushort)Attribute.Size, (ulong)size);

    public static NetlinkRequest Disconnect(ushort family, uint sequence, int device) =>
        new NetlinkRequest(family, (byte)Command.Disconnect, sequence).Add((ushort)Attribute.Index, (uint)device);

    /// <summary>The kernel refuses if the device is another backend's.</summary>
    private static NetlinkRequest Reconfigure(ushort family, uint sequence, int device, string backend) =>
        new NetlinkRequest(family, (byte)Command.Reconfigure, sequence)
            .Add((ushort)Attribute.Index, (uint)device)
            .Add((ushort)Attribute.Backend, backend);

    private static void AddSocket(NetlinkRequest sockets, int socket) =>
        sockets.Add(SocketItem, item => item.Add(SocketDescriptor, (uint)socket));
}

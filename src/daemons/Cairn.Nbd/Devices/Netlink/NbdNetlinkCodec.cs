namespace Cairn.Nbd.Devices.Netlink;

/// <summary>Builds netlink requests for the kernel's nbd driver.</summary>
/// <remarks>Source: Linux, <c>include/uapi/linux/nbd-netlink.h</c> and <c>genetlink.h</c>.</remarks>
internal static class NbdNetlinkCodec
{
    public const string Family = "nbd";

    // The control family, which resolves the IDs of other families, with its command and attributes.
    private const ushort Control = 0x10;
    private const byte GetFamily = 3;
    private const ushort FamilyId = 1;
    private const ushort FamilyName = 2;

    // The attributes of a socket list.
    private const ushort SocketItem = 1;
    private const ushort SocketDescriptor = 1;

    /// <summary>
    /// How long requests wait for a new socket after the previous one died. It is long because an administrator may
    /// have to repair something first.
    /// </summary>
    private static readonly TimeSpan DeadConnectionTimeout = TimeSpan.FromHours(24);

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

    public static NetlinkRequest BuildFamilyQuery(uint sequence) =>
        new NetlinkRequest(Control, GetFamily, sequence).Add(FamilyName, Family);

    public static ushort? ReadFamilyId(NetlinkReply reply) => reply.GetUInt16(FamilyId);

    /// <summary>
    /// Builds a request to create a device that is served through the socket. The reply contains the device number.
    /// </summary>
    public static NetlinkRequest BuildConnectRequest(ushort family, uint sequence, NbdDeviceConfig setup, int socket) =>
        new NetlinkRequest(family, (byte)Command.Connect, sequence)
            .Add((ushort)Attribute.Size, (ulong)setup.Size)
            .Add((ushort)Attribute.BlockSize, (ulong)NbdDeviceConfig.BlockBytes)
            .Add((ushort)Attribute.Timeout, 0UL) // A request may take as long as an outage lasts.
            .Add((ushort)Attribute.DeadTimeout, (ulong)DeadConnectionTimeout.TotalSeconds)
            .Add((ushort)Attribute.ServerFlags, (ulong)setup.Flags)
            .Add((ushort)Attribute.Backend, setup.Backend)
            .Add((ushort)Attribute.Sockets, sockets => AddSocket(sockets, socket));

    public static int? ReadDeviceIndex(NetlinkReply reply) => (int?)reply.GetUInt32((ushort)Attribute.Index);

    /// <summary>
    /// Builds a request to replace a device's dead socket. If no socket is dead, the kernel silently drops the new one.
    /// </summary>
    public static NetlinkRequest BuildReconnectRequest(
        ushort family,
        uint sequence,
        int device,
        string backend,
        int socket
    ) =>
        BuildReconfigureRequest(family, sequence, device, backend)
            .Add((ushort)Attribute.Sockets, sockets => AddSocket(sockets, socket));

    public static NetlinkRequest BuildResizeRequest(
        ushort family,
        uint sequence,
        int device,
        string backend,
        long size
    ) => BuildReconfigureRequest(family, sequence, device, backend).Add((ushort)Attribute.Size, (ulong)size);

    public static NetlinkRequest BuildDisconnectRequest(ushort family, uint sequence, int device) =>
        new NetlinkRequest(family, (byte)Command.Disconnect, sequence).Add((ushort)Attribute.Index, (uint)device);

    /// <summary>The kernel rejects the request if the device has a different backend.</summary>
    private static NetlinkRequest BuildReconfigureRequest(ushort family, uint sequence, int device, string backend) =>
        new NetlinkRequest(family, (byte)Command.Reconfigure, sequence)
            .Add((ushort)Attribute.Index, (uint)device)
            .Add((ushort)Attribute.Backend, backend);

    private static void AddSocket(NetlinkRequest sockets, int socket) =>
        sockets.Add(SocketItem, item => item.Add(SocketDescriptor, (uint)socket));
}

using System.Globalization;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Linux;
using Cairn.Nbd.Devices.Netlink;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Devices;

/// <inheritdoc/>
/// <remarks>Each call uses its own netlink socket, so that one that hangs does not block the others.</remarks>
internal sealed class KernelNbdDriver : INbdDriver
{
    private const string SysBlockPath = "/sys/block";
    private const string Name = "nbd";
    private const int NoSuchFamily = 2; // ENOENT
    private const int Busy = 16; // EBUSY
    private const int NoSuchDevice = 19; // ENODEV

    /// <summary>O_EXCL, which for a block device means that it is not mounted, and O_CLOEXEC.</summary>
    private const int ReadExclusively = 0x80 | 0x80000;

    /// <summary>O_RDONLY and O_CLOEXEC.</summary>
    private const int ReadOnly = 0x80000;

    /// <summary>POSIX_FADV_DONTNEED. Unlike BLKFLSBUF, it does not wait for a file system on the device.</summary>
    private const int AdviseDontNeed = 4;

    // These are the sequence numbers of the two requests that are sent on each netlink socket.
    private const uint FamilyQuerySequence = 1;
    private const uint CommandSequence = 2;

    /// <summary>
    /// Requests that were in flight when their socket died are resent at the kernel's next timeout check, by default
    /// after 30 s. A shorter timeout has a cost during an outage: each check logs a kernel message for each waiting
    /// request.
    /// </summary>
    private const string IoTimeoutMs = "5000";

    /// <summary>
    /// A larger request costs the cluster hardly more than a small one. The kernel's default limit is 128 KiB.
    /// </summary>
    private const string RequestKiB = "1024";

    public IReadOnlyDictionary<int, string> ListDevices()
    {
        Dictionary<int, string> found = [];
        foreach (string directory in Directory.EnumerateDirectories(SysBlockPath, $"{Name}*"))
        {
            ReadOnlySpan<char> number = Path.GetFileName(directory.AsSpan())[Name.Length..];
            if (!int.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out int device))
            {
                continue;
            }

            string? backend = ReadBackend(directory);
            if (backend is not null)
            {
                found.Add(device, backend);
            }
        }

        return found;
    }

    public int Connect(NbdDeviceConfig setup, Socket socket)
    {
        NetlinkReply reply = SendRequest("create an NBD device", (family, sequence) =>
            NbdNetlinkCodec.BuildConnectRequest(family, sequence, setup, (int)socket.Handle)
        );
        int device = NbdNetlinkCodec.ReadDeviceIndex(reply)
            ?? throw new IOException("the kernel created an NBD device but did not return its number");
        SetQueueAttribute(device, "io_timeout", IoTimeoutMs);
        SetQueueAttribute(device, "max_sectors_kb", RequestKiB);
        SetQueueAttribute(device, "read_ahead_kb", RequestKiB);
        return device;
    }

    public void Reconnect(int device, string backend, Socket socket) =>
        SendRequest($"reconnect {Name}{device}", (family, sequence) =>
            NbdNetlinkCodec.BuildReconnectRequest(family, sequence, device, backend, (int)socket.Handle)
        );

    public void Resize(int device, string backend, long size) =>
        SendRequest($"resize {Name}{device}", (family, sequence) =>
            NbdNetlinkCodec.BuildResizeRequest(family, sequence, device, backend, size)
        );

    public void Disconnect(int device) =>
        SendRequest($"disconnect {Name}{device}", (family, sequence) =>
            NbdNetlinkCodec.BuildDisconnectRequest(family, sequence, device)
        );

    /// <summary>Opens a device exclusively, so that it cannot be mounted, and optionally flushes it.</summary>
    /// <returns>The open handle, or null if the device is in use.</returns>
    public SafeFileHandle? OpenExclusive(int device, bool flush)
    {
        int descriptor = Libc.open($"/dev/{Name}{device}", ReadExclusively, mode: 0);
        if (descriptor < 0)
        {
            int error = Marshal.GetLastPInvokeError();
            if (error == Busy)
            {
                return null;
            }

            throw new IOException($"cannot open /dev/{Name}{device}: {Marshal.GetPInvokeErrorMessage(error)}");
        }

        SafeFileHandle opened = new(descriptor, ownsHandle: true);
        if (!flush)
        {
            return opened;
        }

        if (Libc.fsync(opened) != 0)
        {
            int error = Marshal.GetLastPInvokeError();
            opened.Dispose();
            throw new IOException($"cannot flush /dev/{Name}{device}: {Marshal.GetPInvokeErrorMessage(error)}");
        }

        return opened;
    }

    public void DropCache(int device)
    {
        int descriptor = Libc.open($"/dev/{Name}{device}", ReadOnly, mode: 0);
        if (descriptor < 0)
        {
            throw new IOException($"cannot open /dev/{Name}{device}: {Marshal.GetLastPInvokeErrorMessage()}");
        }

        // A length of 0 stands for the whole device.
        using SafeFileHandle opened = new(descriptor, ownsHandle: true);
        int error = Libc.posix_fadvise(opened, offset: 0, length: 0, AdviseDontNeed);
        if (error != 0)
        {
            throw new IOException(
                $"cannot drop the cache of /dev/{Name}{device}: {Marshal.GetPInvokeErrorMessage(error)}"
            );
        }
    }

    /// <summary>Makes udev reprocess a device.</summary>
    public static void TriggerUevent(int device)
    {
        try
        {
            File.WriteAllText(Path.Combine(SysBlockPath, $"{Name}{device}", "uevent"), "change");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The device no longer exists, and udev has already been notified.
        }
    }

    /// <returns>The backend string, or null if the device is not in use or has none.</returns>
    private static string? ReadBackend(string directory)
    {
        try
        {
            return File.ReadAllText(Path.Combine(directory, "backend")).TrimEnd('\n');
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException || e.HResult == NoSuchDevice)
        {
            return null; // Other errors, such as too many open files, must not be mistaken for a missing device.
        }
    }

    /// <summary>Tunes a queue setting. This only affects speed, so failures are ignored.</summary>
    private static void SetQueueAttribute(int device, string setting, string value)
    {
        try
        {
            File.WriteAllText(Path.Combine(SysBlockPath, $"{Name}{device}", "queue", setting), value);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The kernel is older or has a different limit.
        }
    }

    /// <summary>Looks up the ID of the driver's netlink family, and sends one request to it.</summary>
    /// <param name="action">What the request does, for the error message.</param>
    /// <param name="buildRequest">Builds the request from the family ID and a sequence number.</param>
    private static NetlinkReply SendRequest(string action, Func<ushort, uint, NetlinkRequest> buildRequest)
    {
        using NetlinkSocket netlink = new();
        ushort family = FindFamilyId(netlink);

        NetlinkRequest request = buildRequest(family, CommandSequence);
        NetlinkReply reply = netlink.SendRequest(request, CommandSequence);
        if (reply.Error != 0)
        {
            throw new IOException($"cannot {action}: {Marshal.GetPInvokeErrorMessage(reply.Error)}");
        }

        return reply;
    }

    private static ushort FindFamilyId(NetlinkSocket netlink)
    {
        NetlinkRequest query = NbdNetlinkCodec.BuildFamilyQuery(FamilyQuerySequence);
        NetlinkReply reply = netlink.SendRequest(query, FamilyQuerySequence);
        ushort? family = NbdNetlinkCodec.ReadFamilyId(reply);
        if (reply.Error == NoSuchFamily || family is null)
        {
            throw new IOException("the nbd kernel module is not loaded; run 'modprobe nbd'");
        }

        return family.Value;
    }
}

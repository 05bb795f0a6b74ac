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
    // O_EXCL, which for a block device means that it is not mounted, and O_CLOEXEC.
    private const int ReadExclusively = 0x80 | 0x80000;
    private const int Busy = 16;
    private const int NoSuchDevice = 19;

    /// <summary>
    /// Requests that were in flight when their socket died are resent at the kernel's next timeout check, by default
    /// after 30 s. A shorter timeout has a cost during an outage: each check logs a kernel message for each waiting
    /// request.
    /// </summary>
    private const string IoTimeoutMs = "5000";

    /// <summary>
    /// A larger request costs the cluster hardly more than a small one. The kernel's default limit is 128.
    /// </summary>
    private const string RequestKiB = "1024";

    public IReadOnlyDictionary<int, string> ListDevices()
    {
        Dictionary<int, string> found = [];
        foreach (string directory in Directory.EnumerateDirectories(SysBlockPath, $"{Name}*"))
        {
            ReadOnlySpan<char> number = Path.GetFileName(directory.AsSpan())[Name.Length..];
            if (
                int.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out int device)
                && ReadBackend(directory) is { } backend
            )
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

    public IDisposable? OpenExclusive(int device, bool flush)
    {
        int descriptor = Libc.open($"/dev/{Name}{device}", ReadExclusively, 0);
        if (descriptor < 0)
        {
            int error = Marshal.GetLastPInvokeError();
            return error == Busy
                ? null
                : throw new IOException($"cannot open /dev/{Name}{device}: {Marshal.GetPInvokeErrorMessage(error)}");
        }

        SafeFileHandle opened = new(descriptor, ownsHandle: true);
        if (flush && Libc.fsync(opened) != 0)
        {
            int error = Marshal.GetLastPInvokeError();
            opened.Dispose();
            throw new IOException($"cannot flush /dev/{Name}{device}: {Marshal.GetPInvokeErrorMessage(error)}");
        }

        return opened;
    }

    public void TriggerUevent(int device)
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

    private static NetlinkReply SendRequest(string action, Func<ushort, uint, NetlinkRequest> request)
    {
        using NetlinkSocket netlink = new();
        NetlinkReply found = netlink.SendRequest(NbdNetlinkCodec.BuildFamilyQuery(1), 1);
        if (found.Error == NoSuchFamily || NbdNetlinkCodec.ReadFamilyId(found) is not { } family)
        {
            throw new IOException("the nbd kernel module is not loaded; run 'modprobe nbd'");
        }

        NetlinkReply reply = netlink.SendRequest(request(family, 2), 2);
        return reply.Error == 0
            ? reply
            : throw new IOException($"cannot {action}: {Marshal.GetPInvokeErrorMessage(reply.Error)}");
    }
}

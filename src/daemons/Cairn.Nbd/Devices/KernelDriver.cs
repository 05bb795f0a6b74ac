using System.Globalization;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Linux;
using Cairn.Nbd.Devices.Netlink;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Devices;

/// <inheritdoc/>
/// <remarks>Each call has a netlink socket of its own: one that hangs must not keep others out.</remarks>
internal sealed class KernelDriver : INbdDriver
{
    private const string Blocks = "/sys/block";
    private const string Name = "nbd";
    private const int NoSuchFamily = 2; // ENOENT
    private const int ReadExclusively = 0x80 | 0x80000; // O_EXCL, which for a disk means that nobody has it mounted, and O_CLOEXEC.
    private const int Busy = 16;
    private const int NoSuchDevice = 19;

    /// <summary>
    /// Requests that were in flight when their socket died are resent at the kernel's next timeout check, by default after 30 s. A shorter
    /// time has a price in an outage: each check logs a kernel line for each waiting request.
    /// </summary>
    private const string LookMs = "5000";

    /// <summary>A larger request costs the cluster hardly more than a small one. The kernel's own limit is 128.</summary>
    private const string RequestKiB = "1024";

    public IReadOnlyDictionary<int, string> FindAll()
    {
        Dictionary<int, string> found = [];
        foreach (string folder in Directory.EnumerateDirectories(Blocks, $"{Name}*"))
        {
            ReadOnlySpan<char> number = Path.GetFileName(folder.AsSpan())[Name.Length..];
            if (int.TryParse(number, NumberStyles.None, CultureInfo.InvariantCulture, out int device)
                && ReadBackend(folder) is { } backend)
            {
                found.Add(device, backend);
            }
        }

        return found;
    }

    public int Connect(DeviceSetup setup, Socket socket)
    {
        NetlinkAnswer answer = Ask("make a device", (family, sequence) => NbdRequests.Connect(family, sequence, setup, (int)socket.Handle));
        int device = NbdRequests.DeviceOf(answer) ?? throw new IOException("the kernel made a device, and did not say which");
        Set(device, "io_timeout", LookMs);
        Set(device, "max_sectors_kb", RequestKiB);
        Set(device, "read_ahead_kb", RequestKiB);
        return device;
    }

    public void Reconnect(int device, string backend, Socket socket) =>
        Ask(
            $"take a new socket for {Name}{device}",
            (family, sequence) => NbdRequests.Reconnect(family, sequence, device, backend, (int)socket.Handle));

    public void Resize(int device, string backend, long size) =>
        Ask($"resize {Name}{device}", (family, sequence) => NbdRequests.Resize(family, sequence, device, backend, size));

    public void Disconnect(int device) =>
        Ask($"end {Name}{device}", (family, sequence) => NbdRequests.Disconnect(family, sequence, device));

    public IDisposable? Claim(int device, bool writesRest)
    {
        int descriptor = Libc.open($"/dev/{Name}{device}", ReadExclusively, 0);
        if (descriptor < 0)
        {
            int error = Marshal.GetLastPInvokeError();
            return error == Busy ? null : throw new IOException($"can't open /dev/{Name}{device}: {Marshal.GetPInvokeErrorMessage(error)}");
        }

        SafeFileHandle opened = new(descriptor, ownsHandle: true);
        if (writesRest && Libc.fsync(opened) != 0)
        {
            int error = Marshal.GetLastPInvokeError();
            opened.Dispose();
            throw new IOException($"can't write what is left for /dev/{Name}{device}: {Marshal.GetPInvokeErrorMessage(error)}");
        }

        return opened;
    }

    public void Announce(int device)
    {
        try
        {
            File.WriteAllText(Path.Combine(Blocks, $"{Name}{device}", "uevent"), "change");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The device is gone, and udev has heard it.
        }
    }

    /// <returns>Null: the device is not in use, or was not made for anybody that we know.</returns>
    private static string? ReadBackend(string folder)
    {
        try
        {
            return File.ReadAllText(Path.Combine(folder, "backend")).TrimEnd('\n');
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException || e.HResult == NoSuchDevice)
        {
            return null; // Other errors, such as too many open files, must not make a device seem gone.
        }
    }

    /// <summary>Tunes a queue setting. This only affects speed, so failures are ignored.</summary>
    private static void Set(int device, string setting, string value)
    {
        try
        {
            File.WriteAllText(Path.Combine(Blocks, $"{Name}{device}", "queue", setting), value);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // An older kernel, or one with another limit.
        }
    }

    private static NetlinkAnswer Ask(string what, Func<ushort, uint, NetlinkRequest> request)
    {
        using NetlinkSocket netlink = new();
        NetlinkAnswer found = netlink.Ask(NbdRequests.FindFamily(1), 1);
        if (found.Error == NoSuchFamily || NbdRequests.FamilyOf(found) is not { } family)
        {
            throw new IOException("the kernel's driver for network block devices is not loaded: 'modprobe nbd' does it");
        }

        NetlinkAnswer answer = netlink.Ask(request(family, 2), 2);
        return answer.Error == 0
            ? answer
            : throw new IOException($"the kernel does not {what}: {Marshal.GetPInvokeErrorMessage(answer.Error)}");
    }
}

using System.Globalization;
using System.Net.Sockets;
using Cairn.Hosting.Wire;
using Cairn.Maps.Stats;
using Cairn.Store.Tools;
using Disk = Cairn.Hosting.Wire.ListDisksReply.Types.Disk;

namespace Cairn.Osd.Disks;

/// <summary>
/// Lists the disks of a host and reports which are available for a new OSD. A disk is reported as free only if that is
/// certain, because free disks may be used without confirmation.
/// </summary>
/// <param name="devices">The directory that contains the device nodes.</param>
/// <param name="findSysfsDirectory">
/// Returns the sysfs directory of a device node, or null if it is not a block device.
/// </param>
/// <param name="fsid">The cluster's fsid.</param>
internal sealed class DiskInventory(string devices, Func<string, string?> findSysfsDirectory, Guid fsid)
{
    /// <summary>The address of cairn-disks.socket.</summary>
    public const string SocketPath = "/run/cairn-disks.sock";

    private const long SectorBytes = 512;
    private const long MinBytes = 1L << 30;

    /// <summary>
    /// Name prefixes of devices that are not local disks. Some are cluster volumes, on which an OSD could deadlock
    /// waiting for itself.
    /// </summary>
    private static readonly string[] ExcludedPrefixes =
    [
        "loop",
        "ram",
        "zram",
        "nbd",
        "rbd",
        "drbd",
        "ublk",
        "sr",
        "fd",
    ];

    public static DiskInventory CreateForLocalHost(Guid fsid) =>
        new("/dev", DeviceClassDetector.FindSysfsDirectory, fsid);

    /// <summary>
    /// Lists the disks of this host on behalf of an OSD. The OSD's systemd unit can open only its own disk, so a helper
    /// unit does the scan.
    /// </summary>
    /// <param name="socketPath">
    /// The helper's socket. Without systemd there is no helper, and the disks are scanned directly.
    /// </param>
    /// <exception cref="IOException">The helper unit failed.</exception>
    public static ListDisksReply ListViaHelper(string socketPath, Guid fsid)
    {
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            socket.Connect(new UnixDomainSocketEndPoint(socketPath));
        }
        catch (SocketException)
        {
            // Disks that this process may not open are listed as unreadable.
            return new ListDisksReply { Disks = { CreateForLocalHost(fsid).List() } };
        }

        using NetworkStream response = new(socket);
        return ListDisksReply.Parser.ParseDelimitedFrom(response);
    }

    /// <summary>Describes a disk without opening it.</summary>
    /// <param name="path">The path of an entire disk, or an empty string, for which null is returned.</param>
    public static OsdDisk? Describe(string path) =>
        path.Length > 0 && Path.Combine("/sys/class/block", Path.GetFileName(path)) is var sys
            ? new OsdDisk
            {
                Path = path,
                Bytes = ulong.TryParse(ReadSysfsAttribute(sys, "size"), CultureInfo.InvariantCulture, out ulong size)
                    ? size * SectorBytes
                    : 0,
                Model = ReadSysfsAttribute(sys, "device/model"),
                Serial = ReadSerial(sys),
            }
            : null;

    /// <summary>Lists entire disks, as well as partitions and composite devices that contain a store.</summary>
    public List<Disk> List()
    {
        List<Disk> disks = [];
        foreach (
            FileInfo node in new DirectoryInfo(devices)
                .EnumerateFiles()
                .OrderBy(static f => f.Name, StringComparer.Ordinal)
        )
        {
            if (
                node.LinkTarget is null
                && !ExcludedPrefixes.Any(prefix => node.Name.StartsWith(prefix, StringComparison.Ordinal))
                && findSysfsDirectory(node.FullName) is { } sys
                && InspectDisk(node.FullName, sys) is { } disk
            )
            {
                disks.Add(disk);
            }
        }

        return disks;
    }

    private Disk? InspectDisk(string path, string sys)
    {
        long bytes = long.TryParse(ReadSysfsAttribute(sys, "size"), CultureInfo.InvariantCulture, out long sectors)
            ? sectors * SectorBytes
            : 0;
        if (bytes == 0 || DeviceClassDetector.IsDecryptedStore(sys))
        {
            return null; // A drive without a medium, or a second view of a disk.
        }

        DiskContent content = DiskTool.Inspect(path);
        bool isPartition = File.Exists(Path.Combine(sys, "partition"));
        if ((isPartition || HasEntries(sys, "slaves")) && content.Owner is null)
        {
            return null;
        }

        string diskDirectory = isPartition ? Path.GetDirectoryName(sys)! : sys;
        return new Disk
        {
            Path = path,
            Bytes = (ulong)bytes,
            DeviceClass = DeviceClassDetector.ReadDeviceClass(diskDirectory) ?? "",
            Model = ReadSysfsAttribute(diskDirectory, "device/model"),
            Serial = ReadSerial(diskDirectory),
            UnavailableReason = GetUnavailableReason(sys, bytes, content),
        };
    }

    private string GetUnavailableReason(string sys, long bytes, DiskContent content) =>
        content.Owner is { } owner
            ? $"{content}{(owner.Fsid == fsid ? "" : fsid == Guid.Empty ? $" of cluster {owner.Fsid}" : " of another cluster")}"
                + (content.IsEncrypted ? ", encrypted" : "")
        : Directory.EnumerateDirectories(sys).Any(static part => File.Exists(Path.Combine(part, "partition")))
            ? "has partitions"
        : HasEntries(sys, "holders") ? "is in use by another block device"
        : content.Kind != DiskContentKind.Empty ? content.ToString()
        : ReadSysfsAttribute(sys, "ro") == "1" ? "is read-only"
        : ReadSysfsAttribute(sys, "removable") == "1" ? "is removable"
        : bytes < MinBytes ? "is smaller than 1 GiB"
        : "";

    private static string ReadSerial(string sys) =>
        ((string[])["device/serial", "serial", "device/wwid"])
            .Select(name => ReadSysfsAttribute(sys, name))
            .FirstOrDefault(static text => text.Length > 0, "");

    private static bool HasEntries(string sys, string name) =>
        Directory.Exists(Path.Combine(sys, name))
        && Directory.EnumerateFileSystemEntries(Path.Combine(sys, name)).Any();

    private static string ReadSysfsAttribute(string sys, string name)
    {
        try
        {
            return File.ReadAllText(Path.Combine(sys, name)).Trim();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return ""; // Each driver provides different files.
        }
    }
}

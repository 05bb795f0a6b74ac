using System.Globalization;
using System.Net.Sockets;
using Cairn.Hosting.Wire;
using Cairn.Maps.Stats;
using Cairn.Store;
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

    /// <summary>The sysfs attributes that may contain a disk's serial number, in order of preference.</summary>
    private static readonly string[] SerialAttributes = ["device/serial", "serial", "device/wwid"];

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
    public static OsdDisk? Describe(string path)
    {
        if (path.Length == 0)
        {
            return null;
        }

        string sysfsPath = Path.Combine("/sys/class/block", Path.GetFileName(path));
        return new OsdDisk
        {
            Path = path,
            Bytes = (ulong)ReadSizeInBytes(sysfsPath),
            Model = ReadSysfsAttribute(sysfsPath, "device/model"),
            Serial = ReadSerial(sysfsPath),
        };
    }

    /// <summary>Lists entire disks, as well as partitions and composite devices that contain a store.</summary>
    public List<Disk> List() => [.. Inspect().Select(static inspected => inspected.Disk)];

    /// <summary>Lists the same disks as <see cref="List"/>, in order of name, together with their contents.</summary>
    public List<InspectedDisk> Inspect()
    {
        List<InspectedDisk> disks = [];
        IEnumerable<FileInfo> nodes = new DirectoryInfo(devices).EnumerateFiles();
        foreach (FileInfo node in nodes.OrderBy(static file => file.Name, StringComparer.Ordinal))
        {
            if (node.LinkTarget is not null || IsExcluded(node.Name))
            {
                continue;
            }

            string? sysfsPath = findSysfsDirectory(node.FullName);
            if (sysfsPath is null)
            {
                continue;
            }

            InspectedDisk? disk = InspectDisk(node.FullName, sysfsPath);
            if (disk is not null)
            {
                disks.Add(disk);
            }
        }

        return disks;
    }

    public static bool IsExcluded(string name) =>
        ExcludedPrefixes.Any(prefix => name.StartsWith(prefix, StringComparison.Ordinal));

    /// <summary>Describes a block device and its contents, or returns null if it should not be listed.</summary>
    /// <param name="path">The device node.</param>
    /// <param name="sysfsPath">The device's sysfs directory.</param>
    private InspectedDisk? InspectDisk(string path, string sysfsPath)
    {
        // A drive without a medium has no size, and a decrypted store is only a second view of another disk.
        long bytes = ReadSizeInBytes(sysfsPath);
        if (bytes == 0 || DeviceClassDetector.IsDecryptedStore(sysfsPath))
        {
            return null;
        }

        DiskContent content = DiskTool.Inspect(path);

        // Partitions, and devices that are built on others ("slaves"), are listed only if they contain a store.
        bool isPartition = IsPartition(sysfsPath);
        bool isEntireDisk = !isPartition && !HasEntries(sysfsPath, "slaves");
        bool containsStore = content.Owner is not null;
        if (!isEntireDisk && !containsStore)
        {
            return null;
        }

        // The hardware attributes of a partition are those of its disk, which is its parent directory in sysfs.
        string diskDirectory = isPartition ? Path.GetDirectoryName(sysfsPath)! : sysfsPath;
        Disk disk = new()
        {
            Path = path,
            Bytes = (ulong)bytes,
            DeviceClass = DeviceClassDetector.ReadDeviceClass(diskDirectory) ?? "",
            Model = ReadSysfsAttribute(diskDirectory, "device/model"),
            Serial = ReadSerial(diskDirectory),
            UnavailableReason = GetUnavailableReason(sysfsPath, bytes, content),
        };
        return new InspectedDisk(disk, content);
    }

    /// <summary>Returns the reason why a disk cannot be used for a new OSD, or an empty string if it is free.</summary>
    private string GetUnavailableReason(string sysfsPath, long bytes, DiskContent content)
    {
        if (content.Owner is not null)
        {
            string encryption = content.IsEncrypted ? ", encrypted" : "";
            return $"{content}{DescribeCluster(content.Owner)}{encryption}";
        }

        if (Directory.EnumerateDirectories(sysfsPath).Any(IsPartition))
        {
            return "has partitions";
        }

        if (HasEntries(sysfsPath, "holders"))
        {
            return "is in use by another block device";
        }

        if (content.Kind != DiskContentKind.Empty)
        {
            return content.ToString();
        }

        if (ReadSysfsAttribute(sysfsPath, "ro") == "1")
        {
            return "is read-only";
        }

        if (ReadSysfsAttribute(sysfsPath, "removable") == "1")
        {
            return "is removable";
        }

        if (bytes < MinBytes)
        {
            return "is smaller than 1 GiB";
        }

        return "";
    }

    /// <summary>
    /// Returns the text that follows the name of a store's OSD. It is empty for an OSD of this cluster.
    /// </summary>
    private string DescribeCluster(StoreIdentity owner)
    {
        if (owner.Fsid == fsid)
        {
            return "";
        }

        bool hasCluster = fsid != Guid.Empty;
        return hasCluster ? " of another cluster" : $" of cluster {owner.Fsid}";
    }

    /// <summary>Returns the size of a device, or 0 if it is unknown.</summary>
    private static long ReadSizeInBytes(string sysfsPath)
    {
        string text = ReadSysfsAttribute(sysfsPath, "size");
        return long.TryParse(text, CultureInfo.InvariantCulture, out long sectors) ? sectors * SectorBytes : 0;
    }

    public static string ReadSerial(string sysfsPath)
    {
        foreach (string attribute in SerialAttributes)
        {
            string serial = ReadSysfsAttribute(sysfsPath, attribute);
            if (serial.Length > 0)
            {
                return serial;
            }
        }

        return "";
    }

    private static bool IsPartition(string sysfsPath) => File.Exists(Path.Combine(sysfsPath, "partition"));

    private static bool HasEntries(string sysfsPath, string name)
    {
        string directory = Path.Combine(sysfsPath, name);
        return Directory.Exists(directory) && Directory.EnumerateFileSystemEntries(directory).Any();
    }

    private static string ReadSysfsAttribute(string sysfsPath, string name)
    {
        try
        {
            return File.ReadAllText(Path.Combine(sysfsPath, name)).Trim();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A missing attribute is normal, because each driver provides different files.
            return "";
        }
    }
}

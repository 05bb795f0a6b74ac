using Cairn.Osd.Disks;

namespace Cairn.Osd.Smart;

/// <summary>An entire disk, as opposed to a partition or a device that is built on others.</summary>
/// <param name="Device">A path such as <c>/dev/sdb</c>.</param>
/// <param name="Id">
/// The serial number or WWID that the kernel shows, because device names can change at each boot. It is the path if the
/// kernel shows neither.
/// </param>
internal sealed record PhysicalDisk(string Device, string Id)
{
    /// <summary>Lists the local disks of this host.</summary>
    public static IEnumerable<PhysicalDisk> ListAll()
    {
        return Directory
            .GetDirectories("/sys/block")
            .Where(static path => Directory.Exists(Path.Combine(path, "device")))
            .Where(static path => !DiskInventory.IsExcluded(Path.GetFileName(path)))
            .Order(StringComparer.Ordinal)
            .Select(FromSysfs);
    }

    /// <summary>Lists the disks under a device, which may be a partition, an encrypted or logical volume, or an array.</summary>
    /// <param name="sysfsPath">The device's directory in sysfs, or a link to it.</param>
    public static IEnumerable<PhysicalDisk> ListUnder(string sysfsPath)
    {
        string directory = Directory.ResolveLinkTarget(sysfsPath, returnFinalTarget: true)?.FullName ?? sysfsPath;
        if (File.Exists(Path.Combine(directory, "partition")))
        {
            return ListUnder(Path.GetDirectoryName(directory)!);
        }

        string slaves = Path.Combine(directory, "slaves");
        string[] underlying = Directory.Exists(slaves) ? Directory.GetDirectories(slaves) : [];
        if (underlying.Length == 0)
        {
            return [FromSysfs(directory)];
        }

        return underlying.Order(StringComparer.Ordinal).SelectMany(ListUnder);
    }

    private static PhysicalDisk FromSysfs(string sysfsPath)
    {
        string device = $"/dev/{Path.GetFileName(sysfsPath)}";
        string serial = DiskInventory.ReadSerial(sysfsPath);
        return new PhysicalDisk(device, serial.Length > 0 ? serial : device);
    }
}

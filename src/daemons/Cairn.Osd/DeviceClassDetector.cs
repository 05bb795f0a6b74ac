using Cairn.Linux;

namespace Cairn.Osd;

/// <summary>
/// Detects an OSD's disk and its type. CRUSH uses the type as the device class unless an administrator sets a different
/// one.
/// </summary>
internal static class DeviceClassDetector
{
    private const int AtCurrentDirectory = -100; // AT_FDCWD
    private const uint DeviceFields = 0x1; // STATX_TYPE; the device numbers are always returned.

    /// <param name="dataDirectory">
    /// The OSD's data directory, which contains the store or a <c>block</c> symlink to its device.
    /// </param>
    /// <returns>
    /// <c>hdd</c>, <c>ssd</c>, or an empty string if the type is unknown, as on a network file system.
    /// </returns>
    public static string Detect(string dataDirectory) =>
        FindDevice(dataDirectory) is { } device
            ? ReadDeviceClass(device.FullName)
                ?? (device.Parent is { } disk ? ReadDeviceClass(disk.FullName) : null)
                ?? ""
            : "";

    /// <param name="dataDirectory">The OSD's data directory.</param>
    /// <returns>
    /// The path of the disk, such as <c>/dev/sdb</c>, even if the OSD uses only a partition of it, or an empty string
    /// if it is unknown.
    /// </returns>
    public static string GetDiskPath(string dataDirectory) =>
        FindDevice(dataDirectory) is not { } device ? ""
        : File.Exists(Path.Combine(device.FullName, "partition")) ? $"/dev/{device.Parent!.Name}"
        : $"/dev/{device.Name}";

    /// <summary>
    /// Returns the directory in <c>/sys</c> that describes a block device, or null if the path is not a block device.
    /// </summary>
    public static string? FindSysfsDirectory(string device) =>
        FindDevice(device, includeBackingDevice: false)?.FullName;

    /// <summary>Whether the device with this directory in <c>/sys</c> is the mapping of an OSD's LUKS device.</summary>
    public static bool IsDecryptedStore(string device) =>
        Path.Combine(device, "dm/name") is var name
        && File.Exists(name)
        && File.ReadAllText(name).StartsWith(Encryption.EncryptedDisks.NamePrefix, StringComparison.Ordinal);

    /// <summary>Finds the device in <c>/sys</c>.</summary>
    private static DirectoryInfo? FindDevice(string dataDirectory)
    {
        string block = Path.Combine(dataDirectory, "block");
        DirectoryInfo? device = FindDevice(File.Exists(block) ? block : dataDirectory, includeBackingDevice: true);
        return
            device is not null
            && IsDecryptedStore(device.FullName)
            && Directory.GetDirectories($"{device.FullName}/slaves") is [var disk]
            ? Directory.ResolveLinkTarget(disk, returnFinalTarget: true) as DirectoryInfo
            : device;
    }

    /// <param name="includeBackingDevice">
    /// Whether to return the backing device if the path is a file or directory.
    /// </param>
    private static DirectoryInfo? FindDevice(string path, bool includeBackingDevice)
    {
        if (Libc.statx(AtCurrentDirectory, path, 0, DeviceFields, out FileStatus status) != 0)
        {
            return null;
        }

        bool isDevice = (status.Mode & 0xF000) == 0x6000; // S_IFBLK
        (uint major, uint minor) = isDevice ? (status.RdevMajor, status.RdevMinor) : (status.Major, status.Minor);
        string device = $"/sys/dev/block/{major}:{minor}";
        return (isDevice || includeBackingDevice) && Directory.Exists(device)
            ? Directory.ResolveLinkTarget(device, returnFinalTarget: true) as DirectoryInfo
            : null;
    }

    /// <summary>
    /// Reads the class from the device's rotational flag. Returns null for a partition, which has no queue of its own.
    /// </summary>
    public static string? ReadDeviceClass(string device)
    {
        string path = Path.Combine(device, "queue/rotational");
        return !File.Exists(path) ? null
            : File.ReadAllText(path).Trim() == "0" ? "ssd"
            : "hdd";
    }
}

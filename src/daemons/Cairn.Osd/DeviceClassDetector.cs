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
    private const int FileTypeMask = 0xF000; // S_IFMT
    private const int BlockDeviceType = 0x6000; // S_IFBLK

    /// <param name="dataDirectory">
    /// The OSD's data directory, which contains the store or a <c>block</c> symlink to its device.
    /// </param>
    /// <returns>
    /// <c>hdd</c>, <c>ssd</c>, or an empty string if the type is unknown, as on a network file system.
    /// </returns>
    public static string Detect(string dataDirectory)
    {
        DirectoryInfo? device = FindStoreDevice(dataDirectory);
        if (device is null)
        {
            return "";
        }

        string? deviceClass = ReadDeviceClass(device.FullName);
        if (deviceClass is null && device.Parent is not null)
        {
            // A partition has the class of its disk, which is its parent directory in /sys.
            deviceClass = ReadDeviceClass(device.Parent.FullName);
        }

        return deviceClass ?? "";
    }

    /// <param name="dataDirectory">The OSD's data directory.</param>
    /// <returns>
    /// The path of the disk, such as <c>/dev/sdb</c>, even if the OSD uses only a partition of it, or an empty string
    /// if it is unknown.
    /// </returns>
    public static string GetDiskPath(string dataDirectory)
    {
        DirectoryInfo? device = FindStoreDevice(dataDirectory);
        if (device is null)
        {
            return "";
        }

        bool isPartition = File.Exists(Path.Combine(device.FullName, "partition"));
        DirectoryInfo disk = isPartition ? device.Parent! : device;
        return $"/dev/{disk.Name}";
    }

    /// <summary>Lists the directories in <c>/sys</c> of the devices that hold an OSD's data, WAL and index.</summary>
    public static IEnumerable<string> ListStoreDevices(string dataDirectory)
    {
        DirectoryInfo?[] devices =
        [
            FindStoreDevice(dataDirectory),
            FindDevice(Path.Combine(dataDirectory, "block.db")),
        ];
        return devices.OfType<DirectoryInfo>().Select(static device => device.FullName);
    }

    /// <summary>
    /// Returns the directory in <c>/sys</c> that describes a block device, or null if the path is not a block device.
    /// </summary>
    public static string? FindSysfsDirectory(string device)
    {
        if (!TryGetStatus(device, out FileStatus status) || !IsBlockDevice(status))
        {
            return null;
        }

        return FindByNumber(status.RdevMajor, status.RdevMinor)?.FullName;
    }

    /// <summary>Whether the device with this directory in <c>/sys</c> is the mapping of an OSD's LUKS device.</summary>
    public static bool IsDecryptedStore(string device)
    {
        string nameFile = Path.Combine(device, "dm/name");
        if (!File.Exists(nameFile))
        {
            return false;
        }

        string mappingName = File.ReadAllText(nameFile);
        return mappingName.StartsWith(Encryption.EncryptedDisks.NamePrefix, StringComparison.Ordinal);
    }

    /// <summary>
    /// Reads the class from the device's rotational flag. Returns null for a partition, which has no queue of its own.
    /// </summary>
    public static string? ReadDeviceClass(string device)
    {
        string path = Path.Combine(device, "queue/rotational");
        if (!File.Exists(path))
        {
            return null;
        }

        string rotational = File.ReadAllText(path).Trim();
        return rotational == "0" ? "ssd" : "hdd";
    }

    /// <summary>
    /// Finds the device of an OSD's store in <c>/sys</c>. For an encrypted store, it is the device under the mapping.
    /// </summary>
    private static DirectoryInfo? FindStoreDevice(string dataDirectory)
    {
        string block = Path.Combine(dataDirectory, "block");
        string storePath = File.Exists(block) ? block : dataDirectory;
        DirectoryInfo? device = FindDevice(storePath);
        if (device is null || !IsDecryptedStore(device.FullName))
        {
            return device;
        }

        string[] underlyingDevices = Directory.GetDirectories($"{device.FullName}/slaves");
        return underlyingDevices.Length == 1 ? ResolveLink(underlyingDevices[0]) : device;
    }

    /// <summary>
    /// Finds a block device in <c>/sys</c>. If the path is a file or directory, finds the device that stores it.
    /// </summary>
    private static DirectoryInfo? FindDevice(string path)
    {
        if (!TryGetStatus(path, out FileStatus status))
        {
            return null;
        }

        if (IsBlockDevice(status))
        {
            return FindByNumber(status.RdevMajor, status.RdevMinor);
        }

        return FindByNumber(status.Major, status.Minor);
    }

    private static DirectoryInfo? FindByNumber(uint major, uint minor)
    {
        string link = $"/sys/dev/block/{major}:{minor}";
        return Directory.Exists(link) ? ResolveLink(link) : null;
    }

    private static DirectoryInfo? ResolveLink(string link) =>
        Directory.ResolveLinkTarget(link, returnFinalTarget: true) as DirectoryInfo;

    private static bool TryGetStatus(string path, out FileStatus status) =>
        Libc.statx(AtCurrentDirectory, path, 0, DeviceFields, out status) == 0;

    private static bool IsBlockDevice(in FileStatus status) => (status.Mode & FileTypeMask) == BlockDeviceType;
}

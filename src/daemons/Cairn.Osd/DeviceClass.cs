using Cairn.Linux;

namespace Cairn.Osd;

/// <summary>
/// Finds out which disk an OSD has, and of what kind it is. CRUSH uses that as its device class until an administrator sets another one.
/// </summary>
internal static class DeviceClass
{
    private const int FromWorkingDirectory = -100; // AT_FDCWD
    private const uint DeviceFields = 0x1; // STATX_TYPE; the numbers of the devices always come.

    /// <param name="dataDirectory">The folder of an OSD. It has the store, or a link <c>block</c> to its device.</param>
    /// <returns><c>hdd</c>, <c>ssd</c>, or nothing if the system can't tell, as for a network file system.</returns>
    public static string Of(string dataDirectory) => Find(dataDirectory) is { } device
        ? Rotates(device.FullName) ?? (device.Parent is { } disk ? Rotates(disk.FullName) : null) ?? ""
        : "";

    /// <param name="dataDirectory">As above.</param>
    /// <returns><c>/dev/sdb</c>, also if the OSD has only a partition of it; or nothing if the system can't tell.</returns>
    public static string DiskOf(string dataDirectory) => Find(dataDirectory) is not { } device ? ""
        : File.Exists(Path.Combine(device.FullName, "partition")) ? $"/dev/{device.Parent!.Name}"
        : $"/dev/{device.Name}";

    /// <summary>The folder in <c>/sys</c> that describes a block device; null if the path is none.</summary>
    public static string? FindInSys(string device) => Find(device, orBelow: false)?.FullName;

    /// <summary>Finds the device in <c>/sys</c>.</summary>
    private static DirectoryInfo? Find(string dataDirectory)
    {
        string block = Path.Combine(dataDirectory, "block");
        return Find(File.Exists(block) ? block : dataDirectory, orBelow: true);
    }

    /// <param name="orBelow">If the path is a file or folder, find the device that holds it.</param>
    private static DirectoryInfo? Find(string path, bool orBelow)
    {
        if (Libc.statx(FromWorkingDirectory, path, 0, DeviceFields, out FileStatus status) != 0)
        {
            return null;
        }

        bool isDevice = (status.Mode & 0xF000) == 0x6000; // S_IFBLK
        (uint major, uint minor) = isDevice ? (status.OwnMajor, status.OwnMinor) : (status.Major, status.Minor);
        string device = $"/sys/dev/block/{major}:{minor}";
        return (isDevice || orBelow) && Directory.Exists(device)
            ? Directory.ResolveLinkTarget(device, returnFinalTarget: true) as DirectoryInfo
            : null;
    }

    /// <summary>A partition has no queue of its own. That of its disk counts.</summary>
    public static string? Rotates(string device)
    {
        string path = Path.Combine(device, "queue/rotational");
        return !File.Exists(path) ? null : File.ReadAllText(path).Trim() == "0" ? "ssd" : "hdd";
    }
}

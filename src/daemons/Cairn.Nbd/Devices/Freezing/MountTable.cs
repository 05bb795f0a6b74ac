using System.Text;

namespace Cairn.Nbd.Devices.Freezing;

/// <summary>
/// Finds the mount points of the file systems on a block device, including its partitions and devices stacked on it,
/// such as LVM or encrypted devices.
/// </summary>
/// <param name="mountInfo">
/// Lines in the format of <c>/proc/self/mountinfo</c>; see <c>proc_pid_mountinfo(5)</c>.
/// </param>
/// <param name="sysBlockPath">The path of <c>/sys/class/block</c>.</param>
internal sealed class MountTable(IEnumerable<string> mountInfo, string sysBlockPath)
{
    private const int NumberField = 2;
    private const int PathField = 4;
    private const int SourceAfterSeparator = 2;
    private const int OctalDigits = 3;
    private const int Octal = 8;

    public static MountTable Read() => new(File.ReadAllLines("/proc/self/mountinfo"), "/sys/class/block");

    /// <summary>
    /// Finds the file systems that are mounted from a disk, its partitions, or the devices stacked on it.
    /// </summary>
    /// <param name="disk">The device name, such as "nbd0".</param>
    /// <returns>One mount point for each file system.</returns>
    public IReadOnlyList<string> FindMounts(string disk)
    {
        Dictionary<string, string> mountPointByDevice = [];
        HashSet<string> deviceNames = [.. ListStackedDevices(disk)];
        HashSet<string> deviceNumbers = [.. deviceNames.Select(GetDeviceNumber).Where(static n => n.Length > 0)];
        foreach (string[] fields in mountInfo.Select(static line => line.Split(' ')))
        {
            // Some file systems, such as btrfs, have their own device number, so match by name too.
            string deviceNumber = fields[NumberField];
            if (deviceNumbers.Contains(deviceNumber) || IsNodeOfAny(GetSource(fields), deviceNames))
            {
                mountPointByDevice.TryAdd(deviceNumber, Unescape(fields[PathField]));
            }
        }

        return [.. mountPointByDevice.Values];
    }

    private static bool IsNodeOfAny(string path, HashSet<string> deviceNames) =>
        path.StartsWith("/dev/", StringComparison.Ordinal) && deviceNames.Contains(Path.GetFileName(path));

    /// <summary>Returns what is mounted, such as "/dev/nbd0", or an empty string if the line does not say.</summary>
    private static string GetSource(string[] fields)
    {
        int separator = Array.IndexOf(fields, "-");
        if (separator < 0)
        {
            return "";
        }

        return fields.ElementAtOrDefault(separator + SourceAfterSeparator) ?? "";
    }

    /// <summary>
    /// Returns the names of a device and, recursively, of its partitions and the devices that are built on it.
    /// </summary>
    private IEnumerable<string> ListStackedDevices(string device)
    {
        yield return device;

        string directory = Path.Combine(sysBlockPath, device);
        foreach (string child in ListPartitions(directory).Concat(ListHolders(directory)))
        {
            foreach (string stacked in ListStackedDevices(Path.GetFileName(child)))
            {
                yield return stacked;
            }
        }
    }

    private static IEnumerable<string> ListPartitions(string deviceDirectory)
    {
        if (!Directory.Exists(deviceDirectory))
        {
            return [];
        }

        return Directory
            .EnumerateDirectories(deviceDirectory)
            .Where(static child => File.Exists(Path.Combine(child, "partition")));
    }

    private static IEnumerable<string> ListHolders(string deviceDirectory)
    {
        string holders = Path.Combine(deviceDirectory, "holders");
        return Directory.Exists(holders) ? Directory.EnumerateFileSystemEntries(holders) : [];
    }

    /// <returns>The major and minor number, such as "43:0", or an empty string if the device does not exist.</returns>
    private string GetDeviceNumber(string device)
    {
        string file = Path.Combine(sysBlockPath, device, "dev");
        return File.Exists(file) ? File.ReadAllText(file).Trim() : "";
    }

    /// <summary>Decodes octal escapes, such as "\040" for a space.</summary>
    private static string Unescape(string path)
    {
        string[] parts = path.Split('\\');
        StringBuilder unescaped = new(parts[0]);
        foreach (string part in parts.Skip(1))
        {
            char escaped = (char)Convert.ToInt32(part[..OctalDigits], Octal);
            unescaped.Append(escaped);
            unescaped.Append(part[OctalDigits..]);
        }

        return unescaped.ToString();
    }
}

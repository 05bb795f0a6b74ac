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

    /// <param name="disk">The device name, such as "nbd0".</param>
    /// <returns>One mount point for each file system.</returns>
    public IReadOnlyList<string> FindMounts(string disk)
    {
        Dictionary<string, string> mounts = [];
        HashSet<string> names = [.. ListStackedDevices(disk)];
        HashSet<string> numbers = [.. names.Select(GetDeviceNumber).Where(static n => n.Length > 0)];
        foreach (string[] fields in mountInfo.Select(static line => line.Split(' ')))
        {
            int separator = Array.IndexOf(fields, "-");
            string source = separator >= 0 ? fields.ElementAtOrDefault(separator + SourceAfterSeparator) ?? "" : "";
            // Some file systems, such as btrfs, have their own device number, so match by name too.
            if (
                numbers.Contains(fields[NumberField])
                || (source.StartsWith("/dev/", StringComparison.Ordinal) && names.Contains(Path.GetFileName(source)))
            )
            {
                mounts.TryAdd(fields[NumberField], Unescape(fields[PathField]));
            }
        }

        return [.. mounts.Values];
    }

    private IEnumerable<string> ListStackedDevices(string device)
    {
        yield return device;
        string directory = Path.Combine(sysBlockPath, device);
        IEnumerable<string> partitions = Directory.Exists(directory)
            ? Directory.EnumerateDirectories(directory).Where(static f => File.Exists(Path.Combine(f, "partition")))
            : [];
        string holders = Path.Combine(directory, "holders");
        foreach (
            string stacked in partitions
                .Concat(Directory.Exists(holders) ? Directory.EnumerateFileSystemEntries(holders) : [])
                .Select(static f => Path.GetFileName(f))
                .SelectMany(ListStackedDevices)
        )
        {
            yield return stacked;
        }
    }

    private string GetDeviceNumber(string device)
    {
        string file = Path.Combine(sysBlockPath, device, "dev");
        return File.Exists(file) ? File.ReadAllText(file).Trim() : "";
    }

    /// <summary>Decodes octal escapes, such as "\040" for a space.</summary>
    private static string Unescape(string path)
    {
        string[] parts = path.Split('\\');
        return parts[0]
            + string.Concat(
                parts
                    .Skip(1)
                    .Select(static part => (char)Convert.ToInt32(part[..OctalDigits], Octal) + part[OctalDigits..])
            );
    }
}

namespace Cairn.Nbd.Devices.Freezing;

/// <summary>
/// Finds where the file systems of a disk are mounted. That includes its partitions, and devices stacked on it, as with LVM or encryption.
/// </summary>
/// <param name="mountInfo">As in <c>/proc/self/mountinfo</c>: see <c>proc_pid_mountinfo(5)</c>.</param>
/// <param name="blocks"><c>/sys/class/block</c></param>
internal sealed class MountTable(IEnumerable<string> mountInfo, string blocks)
{
    private const int NumberField = 2;
    private const int PathField = 4;
    private const int SourceAfterSeparator = 2;
    private const int OctalDigits = 3;
    private const int Octal = 8;

    public static MountTable Read() => new(File.ReadAllLines("/proc/self/mountinfo"), "/sys/class/block");

    /// <param name="disk">The disk's name, such as "nbd0".</param>
    /// <returns>A path for each file system.</returns>
    public IReadOnlyList<string> FindMountsOf(string disk)
    {
        Dictionary<string, string> mounts = [];
        HashSet<string> names = [.. DevicesOn(disk)];
        HashSet<string> numbers = [.. names.Select(NumberOf).Where(static n => n.Length > 0)];
        foreach (string[] fields in mountInfo.Select(static line => line.Split(' ')))
        {
            int separator = Array.IndexOf(fields, "-");
            string source = separator >= 0 ? fields.ElementAtOrDefault(separator + SourceAfterSeparator) ?? "" : "";
            // Some file systems, such as btrfs, have their own device number, so match by name too.
            if (numbers.Contains(fields[NumberField])
                || (source.StartsWith("/dev/", StringComparison.Ordinal) && names.Contains(Path.GetFileName(source))))
            {
                mounts.TryAdd(fields[NumberField], Unescape(fields[PathField]));
            }
        }

        return [.. mounts.Values];
    }

    private IEnumerable<string> DevicesOn(string device)
    {
        yield return device;
        string folder = Path.Combine(blocks, device);
        IEnumerable<string> partitions = Directory.Exists(folder)
            ? Directory.EnumerateDirectories(folder).Where(static f => File.Exists(Path.Combine(f, "partition")))
            : [];
        string holders = Path.Combine(folder, "holders");
        foreach (string above in partitions.Concat(Directory.Exists(holders) ? Directory.EnumerateFileSystemEntries(holders) : [])
            .Select(static f => Path.GetFileName(f)).SelectMany(DevicesOn))
        {
            yield return above;
        }
    }

    private string NumberOf(string device)
    {
        string file = Path.Combine(blocks, device, "dev");
        return File.Exists(file) ? File.ReadAllText(file).Trim() : "";
    }

    /// <summary>Spaces and the like are written as "\040".</summary>
    private static string Unescape(string path)
    {
        string[] parts = path.Split('\\');
        return parts[0] + string.Concat(parts.Skip(1).Select(
            static part => (char)Convert.ToInt32(part[..OctalDigits], Octal) + part[OctalDigits..]));
    }
}

using System.Globalization;

namespace Cairn.Hosting;

/// <summary>
/// A file that exists in a daemon's data directory while the daemon is running. If it is still there at the next start,
/// the previous process did not exit cleanly, unless the host itself went down.
/// </summary>
public static class CrashMarker
{
    /// <summary>Creates the marker, recording this process's start time.</summary>
    public static void Create(string dataDirectory, DateTimeOffset now)
    {
        string path = GetPath(dataDirectory);
        string content = string.Create(
            CultureInfo.InvariantCulture,
            $"{ReadBootId()}\n{now.ToUnixTimeMilliseconds()}\n"
        );
        File.WriteAllText(path, content);
    }

    public static void Remove(string dataDirectory) => File.Delete(GetPath(dataDirectory));

    /// <summary>
    /// Returns the start time of the process that left a stale marker, or null if there is no marker or the host has
    /// rebooted since.
    /// </summary>
    public static DateTimeOffset? FindCrashedProcessStartTime(string dataDirectory)
    {
        string path = GetPath(dataDirectory);
        if (!File.Exists(path))
        {
            return null;
        }

        // The marker has two lines. It may be incomplete if the process died while writing it.
        string[] lines = File.ReadAllLines(path);
        if (lines is not [string bootId, string startTime, ..])
        {
            return null;
        }

        bool hasHostRebooted = bootId != ReadBootId();
        if (hasHostRebooted)
        {
            return null;
        }

        if (!long.TryParse(startTime, NumberStyles.None, CultureInfo.InvariantCulture, out long startUnixMs))
        {
            return null;
        }

        return DateTimeOffset.FromUnixTimeMilliseconds(startUnixMs);
    }

    private static string GetPath(string dataDirectory) => Path.Combine(dataDirectory, "running");

    /// <summary>Returns a text that changes whenever the host or the container boots.</summary>
    private static string ReadBootId()
    {
        string kernelBootId = File.ReadAllText("/proc/sys/kernel/random/boot_id").Trim();

        // A container can reboot without the kernel rebooting. Its systemd writes a file at boot, whose timestamp
        // distinguishes the boots.
        FileInfo containerFile = new("/run/systemd/container");
        return containerFile.Exists ? $"{kernelBootId} {containerFile.LastWriteTimeUtc.Ticks}" : kernelBootId;
    }
}

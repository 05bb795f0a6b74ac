using System.Globalization;

namespace Cairn.Hosting;

/// <summary>
/// A file that exists in a daemon's data directory while the daemon is running. If it is still there at the next start,
/// the previous process did not exit cleanly, unless the host itself went down.
/// </summary>
public static class CrashMarker
{
    /// <summary>Creates the marker, recording this process's start time.</summary>
    public static void Create(string dataDirectory, DateTimeOffset now) =>
        File.WriteAllText(
            GetPath(dataDirectory),
            string.Create(CultureInfo.InvariantCulture, $"{ReadBootId()}\n{now.ToUnixTimeMilliseconds()}\n")
        );

    public static void Remove(string dataDirectory) => File.Delete(GetPath(dataDirectory));

    /// <summary>
    /// Returns the start time of the process that left a stale marker, or null if there is no marker or the host has
    /// rebooted since.
    /// </summary>
    public static DateTimeOffset? FindCrashedProcessStartTime(string dataDirectory) =>
        File.Exists(GetPath(dataDirectory))
        && File.ReadAllLines(GetPath(dataDirectory)) is [var boot, var started, ..]
        && boot == ReadBootId()
        && long.TryParse(started, NumberStyles.None, CultureInfo.InvariantCulture, out long unixMs)
            ? DateTimeOffset.FromUnixTimeMilliseconds(unixMs)
            : null;

    private static string GetPath(string dataDirectory) => Path.Combine(dataDirectory, "running");

    /// <summary>
    /// A container can reboot without the kernel rebooting. Its systemd writes a file at boot, whose timestamp
    /// distinguishes the boots.
    /// </summary>
    private static string ReadBootId() =>
        File.ReadAllText("/proc/sys/kernel/random/boot_id").Trim()
        + (
            new FileInfo("/run/systemd/container") is { Exists: true } container
                ? $" {container.LastWriteTimeUtc.Ticks}"
                : ""
        );
}

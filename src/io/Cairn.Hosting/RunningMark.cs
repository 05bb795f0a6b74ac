using System.Globalization;

namespace Cairn.Hosting;

/// <summary>
/// A file that exists in a daemon's folder while it runs. If it is there at the next start, the last process did not exit cleanly, unless
/// the host itself went down.
/// </summary>
public static class RunningMark
{
    /// <summary>Sets the mark, with this process's start time.</summary>
    public static void Set(string folder, DateTimeOffset now) => File.WriteAllText(
        PathIn(folder), string.Create(CultureInfo.InvariantCulture, $"{ReadBootId()}\n{now.ToUnixTimeMilliseconds()}\n"));

    public static void Clear(string folder) => File.Delete(PathIn(folder));

    /// <summary>The start time of a process that left its mark behind. Null if there is no mark, or the host has rebooted since.</summary>
    public static DateTimeOffset? FindLeft(string folder) =>
        File.Exists(PathIn(folder)) && File.ReadAllLines(PathIn(folder)) is [var boot, var started, ..] && boot == ReadBootId()
            && long.TryParse(started, NumberStyles.None, CultureInfo.InvariantCulture, out long unixMs)
            ? DateTimeOffset.FromUnixTimeMilliseconds(unixMs)
            : null;

    private static string PathIn(string folder) => Path.Combine(folder, "running");

    /// <summary>A container boots without the kernel. Its systemd writes a file then, whose time tells its boots apart.</summary>
    private static string ReadBootId() => File.ReadAllText("/proc/sys/kernel/random/boot_id").Trim()
        + (new FileInfo("/run/systemd/container") is { Exists: true } container ? $" {container.LastWriteTimeUtc.Ticks}" : "");
}

namespace Cairn.Admin.Dev;

/// <summary>Reads the end of a daemon's log.</summary>
internal static class DevLogReader
{
    /// <summary>Whether the log shows that the monitor exited because it was removed from the cluster.</summary>
    public static bool WasMonitorRemoved(DevCluster cluster, DevDaemon daemon) =>
        daemon.IsMonitor
        && File.Exists(cluster.GetLogPath(daemon))
        && File.ReadLines(cluster.GetLogPath(daemon))
            .TakeLast(5)
            .Any(static l => l.Contains(ErrorCode.MonitorRemoved.GetName(), StringComparison.Ordinal));

    public static string ReadLastLine(DevCluster cluster, DevDaemon daemon)
    {
        string path = cluster.GetLogPath(daemon);
        string? last = File.Exists(path) ? File.ReadLines(path).LastOrDefault(l => l.Trim().Length > 0) : null;
        return last is null ? $"its log {path} is empty" : $"{last.Trim()} ({path})";
    }
}

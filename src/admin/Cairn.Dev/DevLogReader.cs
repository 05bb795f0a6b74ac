namespace Cairn.Dev;

/// <summary>Reads the end of a daemon's log.</summary>
internal static class DevLogReader
{
    private const int TailLines = 5;

    /// <summary>Whether the log shows that the monitor exited because it was removed from the cluster.</summary>
    public static bool WasMonitorRemoved(DevCluster cluster, DevDaemon daemon)
    {
        string path = cluster.GetLogPath(daemon);
        if (!daemon.IsMonitor || !File.Exists(path))
        {
            return false;
        }

        string errorName = ErrorCode.MonitorRemoved.GetName();
        IEnumerable<string> tail = File.ReadLines(path).TakeLast(TailLines);
        return tail.Any(line => line.Contains(errorName, StringComparison.Ordinal));
    }

    /// <summary>Returns the last nonblank line of the log together with its path, for an error message.</summary>
    public static string ReadLastLine(DevCluster cluster, DevDaemon daemon)
    {
        string path = cluster.GetLogPath(daemon);
        IEnumerable<string> lines = File.Exists(path) ? File.ReadLines(path) : [];
        string? last = lines.LastOrDefault(static line => line.Trim().Length > 0);
        return last is null ? $"its log {path} is empty" : $"{last.Trim()} ({path})";
    }
}

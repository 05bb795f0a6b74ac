namespace Cairn.Cli.Dev;

/// <summary>Reads the end of a daemon's log.</summary>
internal static class DevLog
{
    /// <summary>A monitor that was removed from the cluster stops by itself.</summary>
    public static bool SaysItWasRemoved(DevCluster cluster, DevDaemon daemon) =>
        daemon.IsMonitor
        && File.Exists(cluster.LogOf(daemon))
        && File.ReadLines(cluster.LogOf(daemon)).TakeLast(5)
            .Any(static l => l.Contains(ErrorCode.MonitorRemoved.Name(), StringComparison.Ordinal));

    public static string LastLine(DevCluster cluster, DevDaemon daemon)
    {
        string path = cluster.LogOf(daemon);
        string? last = File.Exists(path) ? File.ReadLines(path).LastOrDefault(l => l.Trim().Length > 0) : null;
        return last is null ? $"its log {path} is empty" : $"{last.Trim()} ({path})";
    }
}

using System.Diagnostics;
using Cairn.Admin;

namespace Cairn.Dev;

/// <summary>Runs cairn-mon and cairn-osd, which are looked up next to this executable and then in the PATH.</summary>
internal static class DaemonProcessRunner
{
    /// <summary>
    /// A shell script whose arguments are the log file and the command. Both the shell and setsid call exec, so the
    /// daemon keeps the PID of the shell.
    /// </summary>
    private const string DetachScript = "log=$1; shift; exec setsid \"$@\" >>\"$log\" 2>&1 </dev/null";

    /// <summary>
    /// Starts a daemon that outlives this process, in its own session and with its output redirected to its log.
    /// </summary>
    public static DevDaemon Start(DevCluster cluster, DevDaemon daemon)
    {
        string logPath = cluster.GetLogPath(daemon);
        Directory.CreateDirectory(Path.GetDirectoryName(logPath)!);

        string[] command = GetCommand(cluster, daemon);
        ProcessStartInfo start = new("/bin/sh", ["-c", DetachScript, "sh", logPath, .. command])
        {
            WorkingDirectory = cluster.RootDirectory,
        };
        start.Environment.Remove("NOTIFY_SOCKET");

        using Process process = Process.Start(start)
            ?? throw new AdminException(ErrorCode.ProgramFailed, $"cannot start {daemon.Name}");
        ulong startTicks = ProcessStat.Read(process.Id)?.StartTicks ?? 0;
        return daemon with { Pid = process.Id, StartTicks = startTicks };
    }

    /// <summary>Initializes a daemon's data directory.</summary>
    public static async Task MkfsAsync(
        DevCluster cluster,
        DevDaemon daemon,
        IEnumerable<string> arguments,
        CancellationToken cancellationToken
    )
    {
        ProcessStartInfo start = new(
            FindStorageExecutable(daemon),
            ["mkfs", "--id", daemon.Id, "--conf", cluster.ConfPath, .. arguments]
        )
        {
            RedirectStandardError = true,
            RedirectStandardOutput = true,
            WorkingDirectory = cluster.RootDirectory,
        };
        using Process process = Process.Start(start)
            ?? throw new AdminException(ErrorCode.ProgramFailed, $"cannot run mkfs for {daemon.Name}");

        // Both pipes are read concurrently, because the process would block if one of them filled up.
        Task<string> output = process.StandardOutput.ReadToEndAsync(cancellationToken);
        string error = await process.StandardError.ReadToEndAsync(cancellationToken);
        await output;
        await process.WaitForExitAsync(cancellationToken);
        if (process.ExitCode != 0)
        {
            throw new AdminException(ErrorCode.ProgramFailed, $"mkfs failed for {daemon.Name}: {error.Trim()}");
        }
    }

    private static string[] GetCommand(DevCluster cluster, DevDaemon daemon)
    {
        if (daemon.IsService)
        {
            string executable = ClusterDiscovery.FindExecutable($"cairn-{daemon.Name}");
            string address = $"{DevServices.GetAddress(cluster, daemon.Name)}";
            return [executable, "--http", address, "--conf", cluster.ConfPath];
        }

        return [FindStorageExecutable(daemon), "--id", daemon.Id, "--conf", cluster.ConfPath];
    }

    private static string FindStorageExecutable(DevDaemon daemon) =>
        ClusterDiscovery.FindExecutable(daemon.IsMonitor ? "cairn-mon" : "cairn-osd");
}

using System.Diagnostics;

namespace Cairn.Admin.Dev;

/// <summary>Runs cairn-mon and cairn-osd, which are looked up next to this executable and then in the PATH.</summary>
internal static class DaemonProcessRunner
{
    /// <summary>
    /// Starts a daemon that outlives this process, in its own session and with its output redirected to its log.
    /// </summary>
    public static DevDaemon Start(DevCluster cluster, DevDaemon daemon)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(cluster.GetLogPath(daemon))!);
        // Both the shell and setsid exec, so the PID that we get is the daemon's.
        string[] command = daemon.IsService
            ?
            [
                ClusterDiscovery.FindExecutable($"cairn-{daemon.Name}"),
                "--http",
                $"{DevServices.GetAddress(cluster, daemon.Name)}",
            ]
            : [ClusterDiscovery.FindExecutable(daemon.IsMonitor ? "cairn-mon" : "cairn-osd"), "--id", daemon.Id];
        ProcessStartInfo start = new(
            "/bin/sh",
            [
                "-c",
                "log=$1; shift; exec setsid \"$@\" >>\"$log\" 2>&1 </dev/null",
                "sh",
                cluster.GetLogPath(daemon),
                .. command,
                "--conf",
                cluster.ConfPath,
            ]
        )
        {
            WorkingDirectory = cluster.RootDirectory,
        };
        start.Environment.Remove("NOTIFY_SOCKET");
        using Process process = Process.Start(start)
            ?? throw new AdminException(ErrorCode.ProgramFailed, $"cannot start {daemon.Name}");
        return daemon with { Pid = process.Id, StartTicks = ProcessStat.Read(process.Id)?.StartTicks ?? 0 };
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
            ClusterDiscovery.FindExecutable(daemon.IsMonitor ? "cairn-mon" : "cairn-osd"),
            ["mkfs", "--id", daemon.Id, "--conf", cluster.ConfPath, .. arguments]
        )
        {
            RedirectStandardError = true,
            RedirectStandardOutput = true,
            WorkingDirectory = cluster.RootDirectory,
        };
        using Process process = Process.Start(start)
            ?? throw new AdminException(ErrorCode.ProgramFailed, $"cannot run mkfs for {daemon.Name}");
        Task<string> output = process.StandardOutput.ReadToEndAsync(cancellationToken);
        string error = await process.StandardError.ReadToEndAsync(cancellationToken);
        await output;
        await process.WaitForExitAsync(cancellationToken);
        if (process.ExitCode != 0)
        {
            throw new AdminException(ErrorCode.ProgramFailed, $"mkfs failed for {daemon.Name}: {error.Trim()}");
        }
    }
}

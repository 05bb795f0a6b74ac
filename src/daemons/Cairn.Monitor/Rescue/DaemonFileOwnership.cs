using System.Diagnostics;
using Cairn.Monitor.Hosting;

namespace Cairn.Monitor.Rescue;

/// <summary>Assigns files to a daemon's user. Administrators work as root, but daemons do not.</summary>
internal static class DaemonFileOwnership
{
    /// <summary>Changes the owner of a directory and its contents to the owner of its parent directory.</summary>
    /// <exception cref="MonitorStartupException">The owner cannot be changed.</exception>
    public static void ChownToParentOwner(string directory)
    {
        if (Environment.IsPrivilegedProcess)
        {
            Run("chown", "-R", $"--reference={Path.GetDirectoryName(directory)}", directory);
        }
    }

    /// <summary>Prepares a command to run as the owner of a directory.</summary>
    /// <remarks>The process also gets the disk group, as in the daemons' systemd units.</remarks>
    public static ProcessStartInfo CreateStartInfoAsOwner(string directory, string[] command)
    {
        if (!Environment.IsPrivilegedProcess || !Directory.Exists(directory))
        {
            return new ProcessStartInfo(command[0], command[1..]);
        }

        string owner = Run("stat", "-c", "%U", directory);
        return new ProcessStartInfo("runuser", ["-u", owner, "-G", "disk", "--", .. command]);
    }

    /// <summary>Runs an executable to completion, and returns its output.</summary>
    private static string Run(string executable, params string[] arguments)
    {
        ProcessStartInfo start = new(executable, arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        using Process process = Process.Start(start)!;
        string output = process.StandardOutput.ReadToEnd();
        string errors = process.StandardError.ReadToEnd();
        process.WaitForExit();

        if (process.ExitCode != 0)
        {
            throw new MonitorStartupException(ErrorCode.ProgramFailed, $"{executable}: {errors.Trim()}");
        }

        return output.Trim();
    }
}

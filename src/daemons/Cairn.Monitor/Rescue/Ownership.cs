using System.Diagnostics;
using Cairn.Monitor.Hosting;

namespace Cairn.Monitor.Rescue;

/// <summary>Administrators work as root, but daemons don't. So files that are created for a daemon must be given to its user.</summary>
internal static class Ownership
{
    /// <summary>Gives a folder and its contents to the owner of its parent folder.</summary>
    /// <exception cref="StartException">The owner can't be changed.</exception>
    public static void GiveToOwnerOfParent(string folder)
    {
        if (Environment.IsPrivilegedProcess)
        {
            Run("chown", "-R", $"--reference={Path.GetDirectoryName(folder)}", folder);
        }
    }

    /// <summary>Prepares a program to run as the owner of a folder.</summary>
    /// <remarks>It also gets the group that disks belong to, as in the daemons' units.</remarks>
    public static ProcessStartInfo AsOwnerOf(string folder, string[] command) => Environment.IsPrivilegedProcess && Directory.Exists(folder)
        ? new ProcessStartInfo("runuser", ["-u", Run("stat", "-c", "%U", folder), "-G", "disk", "--", .. command])
        : new ProcessStartInfo(command[0], command[1..]);

    private static string Run(string program, params string[] arguments)
    {
        ProcessStartInfo start = new(program, arguments) { RedirectStandardOutput = true, RedirectStandardError = true };
        using Process process = Process.Start(start)!;
        string output = process.StandardOutput.ReadToEnd();
        string errors = process.StandardError.ReadToEnd();
        process.WaitForExit();
        return process.ExitCode == 0 ? output.Trim() : throw new StartException(ErrorCode.ProgramFailed, $"{program}: {errors.Trim()}");
    }
}

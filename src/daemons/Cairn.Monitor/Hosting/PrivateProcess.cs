using Cairn.Linux;
using Microsoft.Extensions.Hosting.Systemd;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Keeps other processes of the same user out of this one. An OSD of this host runs as that user. Its unit hides the monitor's keys from
/// it, but it could read them through the monitor's entries in /proc.
/// </summary>
internal static class PrivateProcess
{
    private const int SetDumpable = 4; // PR_SET_DUMPABLE

    /// <summary>Does nothing outside systemd: there nothing is hidden anyway, and developers want their debuggers.</summary>
    public static void Become()
    {
        if (SystemdHelpers.IsSystemdService())
        {
            _ = Libc.prctl(SetDumpable, 0, 0, 0, 0);
        }
    }
}

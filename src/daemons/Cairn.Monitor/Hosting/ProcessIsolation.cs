using Cairn.Linux;
using Microsoft.Extensions.Hosting.Systemd;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Prevents other processes of the same user from inspecting this one. An OSD on this host runs as that user. Its
/// systemd unit hides the monitor's keys from it, but it could read them through the monitor's entries in /proc.
/// </summary>
internal static class ProcessIsolation
{
    private const int SetDumpable = 4; // PR_SET_DUMPABLE

    /// <summary>
    /// Makes the process non-dumpable. Does nothing outside systemd, where nothing is hidden anyway and developers need
    /// to attach debuggers.
    /// </summary>
    public static void SetNonDumpableUnderSystemd()
    {
        if (SystemdHelpers.IsSystemdService())
        {
            SetNonDumpable();
        }
    }

    public static void SetNonDumpable() => _ = Libc.prctl(SetDumpable, 0, 0, 0, 0);
}

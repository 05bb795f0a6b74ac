using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Keeps this process from deadlocking on memory reclaim. When memory is short, the kernel writes dirty pages to our disks. Serving those
/// writes needs memory, and the kernel must not free that by writing to our disks again.
/// </summary>
internal static class ReclaimSafety
{
    private const int SetFlusher = 57; // PR_SET_IO_FLUSHER
    private const int GetFlusher = 58;
    private const int LockAllAsUsed = 1 | 2 | 4; // MCL_CURRENT, MCL_FUTURE and MCL_ONFAULT.

    /// <summary>
    /// Call this at startup. It re-executes the program, because threads only inherit the flag from the thread that creates them.
    /// </summary>
    /// <returns>A warning if the protection could not be set up, and otherwise null.</returns>
    public static string? Ensure()
    {
        if (Libc.prctl(GetFlusher, 0, 0, 0, 0) == 0 && Libc.prctl(SetFlusher, 1, 0, 0, 0) == 0)
        {
            CurrentProcess.Reexecute();
        }

        bool isSafe = Libc.prctl(GetFlusher, 0, 0, 0, 0) == 1 && Libc.mlockall(LockAllAsUsed) == 0;
        string reason = Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError());
        return isSafe ? null : $"short of memory, this process may wait for its own disks: {reason}";
    }
}

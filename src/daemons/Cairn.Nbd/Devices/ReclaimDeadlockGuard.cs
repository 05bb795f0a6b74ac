using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Keeps this process from deadlocking during memory reclaim. Under memory pressure, the kernel writes dirty pages to
/// the attached devices. Serving those writes needs memory, which the kernel must not try to reclaim by writing to the
/// same devices.
/// </summary>
internal static class ReclaimDeadlockGuard
{
    private const int SetIoFlusher = 57; // PR_SET_IO_FLUSHER
    private const int GetIoFlusher = 58; // PR_GET_IO_FLUSHER
    private const int LockAllOnFault = 1 | 2 | 4; // MCL_CURRENT, MCL_FUTURE and MCL_ONFAULT.
    private const int FlagClear = 0;
    private const int FlagSet = 1;

    /// <summary>
    /// Marks this process as an I/O flusher, whose memory allocations Linux does not make wait for disk writes that the
    /// process itself may have to serve, and locks its memory. Call this at startup, because it re-executes the
    /// process.
    /// </summary>
    /// <returns>A warning if the protection could not be enabled, and otherwise null.</returns>
    public static string? Enable()
    {
        if (GetIoFlusherFlag() == FlagClear)
        {
            bool wasSet = Libc.prctl(SetIoFlusher, FlagSet, 0, 0, 0) == 0;
            if (wasSet)
            {
                // Existing threads do not get the flag, so the process restarts with it and runs this method again.
                // This call returns only if it fails.
                CurrentProcess.Reexecute();
            }
        }

        if (GetIoFlusherFlag() != FlagSet)
        {
            return DescribeLastError();
        }

        if (Libc.mlockall(LockAllOnFault) != 0)
        {
            return DescribeLastError();
        }

        return null;
    }

    /// <returns><see cref="FlagSet"/>, <see cref="FlagClear"/>, or -1 on an error.</returns>
    private static int GetIoFlusherFlag() => Libc.prctl(GetIoFlusher, 0, 0, 0, 0);

    private static string DescribeLastError()
    {
        string reason = Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError());
        return $"cannot enable protection against memory reclaim deadlocks: {reason}; "
            + "attached devices may hang if this host runs low on memory";
    }
}

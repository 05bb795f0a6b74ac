using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Extensions.Logging;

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
    private const int LockedMemoryLimit = 8; // RLIMIT_MEMLOCK
    private const ulong Unlimited = ulong.MaxValue;
    private const int FlagClear = 0;
    private const int FlagSet = 1;

    /// <summary>
    /// Marks this process as an I/O flusher, whose memory allocations Linux does not make wait for disk writes that the
    /// process itself may have to serve. Call this at startup, because it re-executes the process. The mark needs
    /// CAP_SYS_RESOURCE, and stays when the process drops its privileges.
    /// </summary>
    public static void MarkAsIoFlusher(ILogger logger)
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
            LogLastError(logger);
        }

        // Without privileges, a process can lock only as much memory as this limit allows. LockMemory reports a failure.
        _ = Libc.setrlimit(LockedMemoryLimit, [Unlimited, Unlimited]);
    }

    /// <summary>
    /// Keeps this process from being paged out. Call this after dropping privileges, because allocations would start to
    /// fail if the process then exceeded its limit.
    /// </summary>
    public static void LockMemory(ILogger logger)
    {
        if (Libc.mlockall(LockAllOnFault) != 0)
        {
            LogLastError(logger);
        }
    }

    /// <returns><see cref="FlagSet"/>, <see cref="FlagClear"/>, or -1 on an error.</returns>
    private static int GetIoFlusherFlag() => Libc.prctl(GetIoFlusher, 0, 0, 0, 0);

    private static void LogLastError(ILogger logger)
    {
        string reason = Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError());
        logger.ReclaimProtectionUnavailable(reason);
    }
}

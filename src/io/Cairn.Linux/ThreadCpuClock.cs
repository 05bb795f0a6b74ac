namespace Cairn.Linux;

/// <summary>The CPU time of the calling thread. Unlike elapsed time, it does not grow on an overloaded host.</summary>
public static class ThreadCpuClock
{
    /// <summary><c>CLOCK_THREAD_CPUTIME_ID</c>.</summary>
    private const int ClockId = 3;

    /// <summary>Returns the CPU time that this thread has used since it started.</summary>
    public static unsafe TimeSpan Read()
    {
        // A timespec has the seconds and the nanoseconds. The call cannot fail for this clock.
        long* timespec = stackalloc long[2];
        _ = Libc.clock_gettime(ClockId, timespec);
        return new TimeSpan((timespec[0] * TimeSpan.TicksPerSecond) + (timespec[1] / TimeSpan.NanosecondsPerTick));
    }
}

using System.Globalization;
using Cairn.Linux;

namespace Cairn.Osd.Scheduling;

/// <summary>
/// Switches the OSD's threads between two scheduling policies. Under Linux's default policy, a waking thread may
/// preempt a running one. On a host with idle CPU time this is harmful: the preempted thread is usually also on the
/// data path, and then replies later, in more and smaller batches. The threads therefore use SCHED_BATCH. On a busy
/// host they would wait for milliseconds behind other processes, so they revert to the default policy.
/// </summary>
internal sealed class SchedulingPolicyTuner
{
    // The values are from sched(7).
    private const int SchedOther = 0;
    private const int SchedBatch = 3;

    /// <summary>The idle fraction at or above which the threads switch to SCHED_BATCH.</summary>
    private const double BatchEnterThreshold = 0.15;

    /// <summary>
    /// The idle fraction below which the threads revert to the default policy. The gap between the two thresholds
    /// prevents flapping.
    /// </summary>
    private const double BatchExitThreshold = 0.1;

    // The columns of /proc/stat are user, nice, system, idle, iowait, irq, softirq and steal. The two further columns,
    // for virtual machines, are contained in user.
    private const int TimeColumns = 8;
    private const int IdleColumn = 3;
    private const int IoWaitColumn = 4;

    private long _lastIdleTime;
    private long _lastTotalTime;
    private bool _isBatch;

    /// <summary>
    /// Measures CPU idle time since the last call, and sets the policy accordingly. The OSD calls this every second.
    /// </summary>
    public void Tick()
    {
        try
        {
            double idleFraction = MeasureIdleFraction();
            bool wasBatch = _isBatch;
            _isBatch = ShouldUseSchedBatch(wasBatch, idleFraction);
            if (_isBatch != wasBatch)
            {
                SetPolicy(useBatch: _isBatch);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A container may hide this file, in which case the policy is left unchanged.
        }
    }

    /// <summary>Decides whether to use SCHED_BATCH.</summary>
    /// <param name="wasBatch">Whether it is currently in use.</param>
    /// <param name="idle">The fraction of idle time.</param>
    internal static bool ShouldUseSchedBatch(bool wasBatch, double idle) =>
        idle >= (wasBatch ? BatchExitThreshold : BatchEnterThreshold);

    /// <summary>Parses the idle and total time of all CPUs since boot.</summary>
    /// <param name="line">The first line of /proc/stat, see proc(5).</param>
    internal static (long Idle, long All) ParseCpuTimes(string line)
    {
        // The first word is the label "cpu".
        string[] words = line.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        IEnumerable<string> columns = words.Skip(1).Take(TimeColumns);
        long[] times = [.. columns.Select(static column => long.Parse(column, CultureInfo.InvariantCulture))];
        return (times[IdleColumn] + times[IoWaitColumn], times.Sum());
    }

    /// <summary>
    /// Sets the policy of all threads of this process, except those for which an administrator has set a different one.
    /// New threads inherit the policy of the thread that starts them.
    /// </summary>
    internal static unsafe void SetPolicy(bool useBatch)
    {
        int oldPolicy = useBatch ? SchedOther : SchedBatch;
        int newPolicy = useBatch ? SchedBatch : SchedOther;
        int priority = 0;
        foreach (string threadDirectory in Directory.EnumerateDirectories("/proc/self/task"))
        {
            int threadId = int.Parse(Path.GetFileName(threadDirectory), CultureInfo.InvariantCulture);
            if (Libc.sched_getscheduler(threadId) == oldPolicy)
            {
                // The call fails for a thread that has just exited, or without permission. Both are harmless.
                _ = Libc.sched_setscheduler(threadId, newPolicy, &priority);
            }
        }
    }

    /// <summary>Returns the fraction of the host's CPU time that has been idle since the previous call.</summary>
    private double MeasureIdleFraction()
    {
        // The first line has the times of all CPUs together, accumulated since the host started.
        using var stat = new StreamReader("/proc/stat");
        (long idleTime, long totalTime) = ParseCpuTimes(stat.ReadLine()!);
        double idleFraction = (double)(idleTime - _lastIdleTime) / Math.Max(1, totalTime - _lastTotalTime);
        _lastIdleTime = idleTime;
        _lastTotalTime = totalTime;
        return idleFraction;
    }
}

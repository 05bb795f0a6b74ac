using System.Globalization;
using Cairn.Linux;

namespace Cairn.Osd.Scheduling;

/// <summary>
/// Chooses between two scheduling policies for the OSD's threads. Under Linux's standard policy a thread that wakes may preempt one that
/// runs. On a machine with idle time that does harm: the preempted thread is mostly another one of the data path, which then answers later,
/// in more and smaller pieces. So the threads get SCHED_BATCH, and let others finish. On a busy machine they would then wait for
/// milliseconds behind other programs, so they go back to the standard policy.
/// </summary>
internal sealed class Preemption
{
    // The numbers are those of sched(7).
    private const int SchedOther = 0;
    private const int SchedBatch = 3;

    /// <summary>With at least this share of idle time, threads let others finish.</summary>
    private const double IdleEnough = 0.15;

    /// <summary>
    /// With less than this share they preempt again. Between the two the policy stays as it is, so that it does not change all the time.
    /// </summary>
    private const double IdleTooLittle = 0.1;

    private long _idle;
    private long _all;
    private bool _isOff;

    /// <summary>Measures how idle the processors were since the last call, and sets the policy accordingly. Called every second.</summary>
    public void Tick()
    {
        try
        {
            using var stat = new StreamReader("/proc/stat");
            (long idle, long all) = Count(stat.ReadLine()!);
            bool wasOff = _isOff;
            _isOff = IsOff(wasOff, (double)(idle - _idle) / Math.Max(1, all - _all));
            (_idle, _all) = (idle, all);
            if (_isOff != wasOff)
            {
                Set(_isOff);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A container may hide this file. The policy stays as it is then.
        }
    }

    /// <summary>Whether preemption is to be off.</summary>
    /// <param name="wasOff">Whether it is now.</param>
    /// <param name="idle">The share of idle time.</param>
    internal static bool IsOff(bool wasOff, double idle) => idle >= (wasOff ? IdleTooLittle : IdleEnough);

    /// <summary>Adds up the times of all processors since the machine started.</summary>
    /// <param name="line">The first line of /proc/stat, see proc(5).</param>
    internal static (long Idle, long All) Count(string line)
    {
        // user, nice, system, idle, iowait, irq, softirq, steal. The last two columns, for virtual machines, are contained in user.
        long[] times =
        [
            .. line.Split(' ', StringSplitOptions.RemoveEmptyEntries).Skip(1).Take(8)
                .Select(static t => long.Parse(t, CultureInfo.InvariantCulture)),
        ];
        return (times[3] + times[4], times.Sum());
    }

    /// <summary>
    /// Sets the policy of all threads of this process, but for those to which an administrator gave another one. New threads inherit the
    /// policy of the thread that starts them.
    /// </summary>
    internal static unsafe void Set(bool off)
    {
        (int from, int to) = off ? (SchedOther, SchedBatch) : (SchedBatch, SchedOther);
        int priority = 0;
        foreach (string thread in Directory.EnumerateDirectories("/proc/self/task"))
        {
            int id = int.Parse(Path.GetFileName(thread), CultureInfo.InvariantCulture);
            if (Libc.sched_getscheduler(id) == from)
            {
                // This fails for a thread that has just ended, and where it is forbidden. Both do no harm.
                _ = Libc.sched_setscheduler(id, to, &priority);
            }
        }
    }
}

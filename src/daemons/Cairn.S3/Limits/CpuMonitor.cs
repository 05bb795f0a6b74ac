using System.Globalization;

namespace Cairn.S3.Limits;

/// <summary>
/// Measures whether requests compete for CPU time. That is so if the host has almost no idle time, which includes the work
/// of its OSDs, or if this process uses almost all cores that its container allows. It is also so if the garbage collector
/// often stops all requests, although that leaves other cores idle.
/// </summary>
internal sealed class CpuMonitor(TimeProvider time)
{
    private const double HeavyShare = 0.5;
    private const double SaturatedShare = 0.85;
    private const double SaturatedPauseShare = 0.15;

    /// <summary>The times in /proc/stat that are not included in others: user to steal. See proc_stat(5).</summary>
    private const int TimeFields = 8;

    private const int IdleField = 3;
    private const int IoWaitField = 4;

    private Sample _previous = TakeSample(time);

    /// <summary>Returns the load since the previous call.</summary>
    public CpuLoad Measure()
    {
        Sample previous = _previous;
        Sample current = TakeSample(time);
        _previous = current;

        TimeSpan elapsed = time.GetElapsedTime(previous.Timestamp, current.Timestamp);
        double processShare = (current.ProcessTime - previous.ProcessTime) / (elapsed * Environment.ProcessorCount);
        bool isOftenPaused = current.PauseTime - previous.PauseTime > elapsed * SaturatedPauseShare;

        long hostTicks = current.HostTicks - previous.HostTicks;
        long busyTicks = hostTicks - (current.HostIdleTicks - previous.HostIdleTicks);
        double hostShare = (double)busyTicks / Math.Max(hostTicks, 1);

        double share = Math.Max(processShare, hostShare);
        if (isOftenPaused || share > SaturatedShare)
        {
            return CpuLoad.Saturated;
        }

        return share > HeavyShare ? CpuLoad.Heavy : CpuLoad.Light;
    }

    private static Sample TakeSample(TimeProvider time)
    {
        long[] ticks = ReadHostTicks();
        long idleTicks = ticks[IdleField] + ticks[IoWaitField];
        return new Sample(
            time.GetTimestamp(),
            Environment.CpuUsage.TotalTime,
            GC.GetTotalPauseDuration(),
            ticks.Sum(),
            idleTicks
        );
    }

    /// <returns>Zeros if a sandbox hides the host's statistics, so that only the process is measured.</returns>
    private static long[] ReadHostTicks()
    {
        try
        {
            string[] fields = File.ReadLines("/proc/stat").First().Split(' ', StringSplitOptions.RemoveEmptyEntries);
            return [.. fields.Skip(1).Take(TimeFields).Select(static f => long.Parse(f, CultureInfo.InvariantCulture))];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new long[TimeFields];
        }
    }

    private readonly record struct Sample(
        long Timestamp,
        TimeSpan ProcessTime,
        TimeSpan PauseTime,
        long HostTicks,
        long HostIdleTicks
    );
}

namespace Cairn.S3.Hosting;

/// <summary>
/// The time on which most monitors and this host agree. Retention and expiry depend on it, and neither can be undone,
/// so one wrong clock must not matter. Between updates, it follows the monotonic clock.
/// </summary>
internal sealed class MajorityClock(TimeProvider time)
{
    /// <summary>Within this difference, the host's clock is preferred, because a monitor's reply takes time.</summary>
    private const long ToleranceMs = 10_000;

    /// <summary>A host's clock that is further off than this is reported as a problem.</summary>
    private const long MaxHealthySkewMs = 60_000;

    /// <summary>A jump forward counts for expiry only after it has lasted this long.</summary>
    private const long JumpDelayMs = TimeSpan.MillisecondsPerHour;

    private readonly long _started = time.GetTimestamp();

    /// <summary>The agreed time at which this clock was created, or 0 until the first update.</summary>
    private long _offsetMs;

    /// <summary>The same offset, without a recent jump forward.</summary>
    private long _expiryOffsetMs;

    /// <summary>The value of <see cref="ElapsedMs"/> at the last jump. Only updates use it, and they do not overlap.</summary>
    private long _jumpedAtMs;

    public bool IsSet => Volatile.Read(ref _offsetMs) != 0;

    public long NowMs => Volatile.Read(ref _offsetMs) + ElapsedMs;

    /// <summary>
    /// The time for lifecycle rules. If a majority of the clocks jumps forward, as the only clock of a single host can,
    /// it ignores that for an hour, so that a clock that is corrected meanwhile expires nothing early.
    /// </summary>
    public long ExpiryTimeMs => Volatile.Read(ref _expiryOffsetMs) + ElapsedMs;

    /// <summary>A description of what is wrong with the host's clock or the cluster's, or null.</summary>
    public string? Problem
    {
        get
        {
            if (NowMs - ExpiryTimeMs > MaxHealthySkewMs)
            {
                return $"the cluster's time has jumped from {FormatIsoTime(ExpiryTimeMs)} to {FormatIsoTime(NowMs)}; "
                    + "if that is wrong, correct it within an hour, after which lifecycle rules use it";
            }
            if (Math.Abs(HostMs - NowMs) <= MaxHealthySkewMs)
            {
                return null;
            }

            return $"the host's clock shows {FormatIsoTime(HostMs)}, "
                + $"but the cluster's time is {FormatIsoTime(NowMs)}; check its time service";
        }
    }

    private long HostMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    private long ElapsedMs => (long)time.GetElapsedTime(_started).TotalMilliseconds;

    /// <summary>Sets this clock to the median of the monitors' clocks and the host's clock.</summary>
    /// <param name="monitors">The present time of each monitor that has answered.</param>
    public void Update(IReadOnlyList<DateTimeOffset> monitors)
    {
        if (monitors.Count == 0)
        {
            return;
        }

        long[] monitorsMs = [.. monitors.Select(static t => t.ToUnixTimeMilliseconds()).Order()];
        long hostMs = HostMs;

        // Before the first update, the monitors' median stands in for this clock's own time.
        long previousMs = IsSet ? NowMs : GetLowerMedian(monitorsMs);

        long[] allMs = [.. monitorsMs.Append(hostMs).Order()];
        long medianMs = GetMedianClosestTo(allMs, previousMs);

        // A monitor's reply takes time, so the host's clock is preferred if it is close to the median.
        long agreedMs = Math.Abs(medianMs - hostMs) <= ToleranceMs ? hostMs : medianMs;
        long offsetMs = agreedMs - ElapsedMs;
        UpdateExpiryOffset(offsetMs);
        Volatile.Write(ref _offsetMs, offsetMs);
    }

    /// <summary>
    /// Returns the median of sorted times. An even number has two medians, and the one that is closer to the previous
    /// time wins, because its clock has not jumped.
    /// </summary>
    private static long GetMedianClosestTo(long[] sortedMs, long previousMs)
    {
        long lowerMs = GetLowerMedian(sortedMs);
        long upperMs = sortedMs[sortedMs.Length / 2];
        return Math.Abs(lowerMs - previousMs) <= Math.Abs(upperMs - previousMs) ? lowerMs : upperMs;
    }

    private static long GetLowerMedian(long[] sorted) => sorted[(sorted.Length - 1) / 2];

    private void UpdateExpiryOffset(long offsetMs)
    {
        if (offsetMs - _offsetMs > MaxHealthySkewMs)
        {
            _jumpedAtMs = ElapsedMs;
        }

        bool isAhead = IsSet && offsetMs - _expiryOffsetMs > MaxHealthySkewMs;
        if (!isAhead || ElapsedMs - _jumpedAtMs >= JumpDelayMs)
        {
            Volatile.Write(ref _expiryOffsetMs, offsetMs);
        }
    }
}

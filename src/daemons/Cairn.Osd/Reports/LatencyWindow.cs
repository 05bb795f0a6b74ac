namespace Cairn.Osd.Reports;

/// <summary>
/// Tracks the current and sustained latency of a disk. The sustained latency is the 25th percentile of the last few
/// minutes, so one busy minute does not raise it, and a few good seconds do not hide a slow disk. Idle intervals are
/// ignored.
/// </summary>
internal sealed class LatencyWindow
{
    /// <summary>The number of non-idle intervals that the sustained latency is based on.</summary>
    public const int IntervalCount = 24;

    private readonly Queue<long> _medians = new(IntervalCount);

    /// <summary>The median of the last interval in microseconds, or 0 if it was idle.</summary>
    public long CurrentUs { get; private set; }

    /// <summary>The sustained latency in microseconds, or 0 if there are too few samples.</summary>
    public long SustainedUs => _medians.Count < IntervalCount ? 0 : _medians.Order().ElementAt(IntervalCount / 4);

    /// <summary>Records the median latency of an interval.</summary>
    public void Add(long medianUs)
    {
        CurrentUs = medianUs;
        if (medianUs == 0)
        {
            return;
        }

        if (_medians.Count == IntervalCount)
        {
            _medians.Dequeue();
        }

        _medians.Enqueue(medianUs);
    }
}

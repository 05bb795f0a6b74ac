using Cairn.Maps.Stats;
using Cairn.Store;

namespace Cairn.Osd.Reports;

/// <summary>
/// Measures the latency of the OSD's disk. The monitors compare it with other disks of the same device class to find
/// slow ones.
/// </summary>
internal sealed class DiskLatencyTracker(IObjectStore store)
{
    /// <summary>
    /// The sampling interval. With this length, the sustained latency covers two minutes of activity.
    /// </summary>
    private const int IntervalSeconds = 5;

    private readonly Lock _lock = new();
    private readonly LatencyWindow _commits = new();
    private readonly LatencyWindow _reads = new();
    private int _seconds;

    /// <summary>Takes a sample at the end of each interval. It must be called every second.</summary>
    public void Tick()
    {
        _seconds++;
        if (_seconds % IntervalSeconds != 0)
        {
            return;
        }

        lock (_lock)
        {
            _commits.Add(store.CommitLatency.GetMedianUsAndReset());
            _reads.Add(store.ReadLatency.GetMedianUsAndReset());
        }
    }

    public void PopulateOsdStat(OsdStat stat)
    {
        lock (_lock)
        {
            stat.CommitLatencyUs = (ulong)_commits.CurrentUs;
            stat.ReadLatencyUs = (ulong)_reads.CurrentUs;
            stat.SustainedCommitLatencyUs = (ulong)_commits.SustainedUs;
            stat.SustainedReadLatencyUs = (ulong)_reads.SustainedUs;
        }
    }
}

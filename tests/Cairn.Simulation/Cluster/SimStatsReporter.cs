using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Osd.Reports;
using Cairn.Pg.Info;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Sends the contents of the OSD's own <see cref="PgStatsTable"/> to the monitor, with the delays of the daemon.
/// </summary>
public sealed class SimStatsReporter
{
    private const long BatchDelayUs = 50_000;

    private readonly SimCluster _simCluster;
    private readonly SimOsd _simOsd;
    private readonly SimOsdProcess _process;
    private readonly PgStatsTable _table = new();

    /// <summary>
    /// The time of the next report. A timer that fires earlier belongs to a report that was already sent.
    /// </summary>
    private long _dueUs = long.MaxValue;

    public SimStatsReporter(SimCluster simCluster, SimOsd simOsd, SimOsdProcess process)
    {
        _simCluster = simCluster;
        _simOsd = simOsd;
        _process = process;
        _table.StateChanged = () => ReportWithin(BatchDelayUs);
    }

    public void Publish(PgStats stats) => _table.Publish(stats);

    public void Remove(PgId pg) => _table.Remove(pg);

    private void ReportWithin(long delayUs)
    {
        _dueUs = Math.Min(_dueUs, _simCluster.Events.NowUs + delayUs);
        _simCluster.Events.Schedule(delayUs, () => _simOsd.Run(Report));
    }

    private void Report()
    {
        if (_simOsd.Process != _process || _simCluster.Events.NowUs < _dueUs)
        {
            return;
        }

        OsdStat osd = _process.Describe();
        List<PgStat> pgs = CollectPgStats();
        _simOsd.SendToMonitor(() => _simCluster.MonitorLink.OnStatsReport(osd, pgs));

        _dueUs = long.MaxValue;
        ReportWithin(_simCluster.Options.ReportIntervalUs);
    }

    private List<PgStat> CollectPgStats()
    {
        List<PgStat> pgs = [];
        foreach (PgStats stats in _table.CollectForReport(all: false))
        {
            if (_process.Map.Pools.TryGetValue(stats.Pg.Pool, out Pool? pool))
            {
                pgs.Add(stats.ToWire(pool.Size));
            }
        }

        return pgs;
    }
}

using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Osd.Reports;
using Cairn.Pg.Info;
using Cairn.Simulation.Network;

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
    private long _dueUs = long.MaxValue;

    public SimStatsReporter(SimCluster simCluster, SimOsd simOsd, SimOsdProcess process)
    {
        (_simCluster, _simOsd, _process) = (simCluster, simOsd, process);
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

        OsdMap map = _process.Map;
        OsdStat osd = _process.Describe();
        PgStat[] pgs =
        [
            .. _table
                .CollectForReport(all: false)
                .Where(s => map.Pools.ContainsKey(s.Pg.Pool))
                .Select(s => s.ToWire(map.Pools[s.Pg.Pool].Size)),
        ];
        _simCluster.Network.Send(_simOsd.Address, Address.Monitor, () =>
            _simCluster.MonitorLink.OnStatsReport(osd, pgs)
        );
        _dueUs = long.MaxValue;
        ReportWithin(_simCluster.Options.ReportIntervalUs);
    }
}

using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// The requests that OSDs send to the monitors while nothing fails. <see cref="SimMonitor"/> serves them in a
/// simulation, and Cairn.InProcess forwards them to a real monitor.
/// </summary>
public interface IMonitorLink
{
    void Boot(OsdId osd, Guid uuid, string address, ulong incarnation, uint generation, OsdId[] reached);

    void OnMapRequest(Address by, Epoch after);

    /// <inheritdoc cref="SimMonitor.OnHistoryRequest"/>
    void OnHistoryRequest(SimOsd by, Epoch from, Action<IReadOnlyList<OsdMap>> answer);

    void OnUpThruRequest(OsdId osd, Epoch upFrom, Epoch epoch);

    void OnPgTempRequest(OsdId by, Epoch upFrom, PgId pg, ImmutableArray<OsdId> acting);

    void OnStatsReport(OsdStat stat, IReadOnlyList<PgStat> pgs);
}

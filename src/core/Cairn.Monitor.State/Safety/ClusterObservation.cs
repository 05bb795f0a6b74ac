using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>What only the leader knows about the cluster, for the map of one state.</summary>
/// <param name="Pgs">A view of every PG in that map.</param>
/// <param name="Osds">The latest report of each OSD.</param>
public sealed record ClusterObservation(
    IReadOnlyList<PgView> Pgs,
    IReadOnlyList<OsdStat> Osds,
    IReadOnlyList<ObservedMonitor> Monitors
)
{
    public IEnumerable<string> GetMonitorsOnHost(string host) =>
        Monitors.Where(m => string.Equals(m.Host, host, StringComparison.OrdinalIgnoreCase)).Select(static m => m.Name);

    /// <summary>Returns the monitors that stop when the hosts of these OSDs do.</summary>
    public IEnumerable<string> GetColocatedMonitors(OsdMap map, IEnumerable<OsdId> osds) =>
        OsdHostResolver.GetHostNames(map, osds, Osds).SelectMany(GetMonitorsOnHost);
}

/// <param name="Host">Empty if the monitor has not reported it.</param>
public sealed record ObservedMonitor(string Name, string Host, bool IsInQuorum, bool IsJoining);

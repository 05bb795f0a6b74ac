using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>Finds the hosts of OSDs. A monitor is not in the CRUSH map, so only its host's name tells that it stops with them.</summary>
public static class HostNames
{
    /// <summary>The buckets that the OSDs are directly in.</summary>
    public static IEnumerable<string> InCrush(OsdMap map, IEnumerable<OsdId> osds) =>
        osds.SelectMany(osd => map.Crush.Tree.LocationOf(osd.Value).Take(1)).Select(static parent => parent.Name).Distinct();

    /// <summary>
    /// The hosts' names in CRUSH, and the names that they give themselves. A machine that plays several hosts, as in a cluster for trying
    /// things out, is none of them.
    /// </summary>
    /// <param name="reports">What all OSDs have reported.</param>
    public static string[] Of(OsdMap map, IEnumerable<OsdId> osds, IEnumerable<OsdStat> reports)
    {
        HashSet<string> hosts = [.. InCrush(map, osds)];
        IEnumerable<string> machines = reports.GroupBy(static r => r.Host, static r => new OsdId(r.Osd))
            .Where(machine => machine.Key.Length > 0 && InCrush(map, machine).ToArray() is [string only] && hosts.Contains(only))
            .Select(static machine => machine.Key);
        return [.. hosts.Union(machines)];
    }
}

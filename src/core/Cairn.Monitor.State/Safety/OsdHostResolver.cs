using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Finds the hosts of OSDs. A monitor is not in the CRUSH map, so only its host name shows that it stops together with
/// them.
/// </summary>
public static class OsdHostResolver
{
    /// <summary>Returns the names of the OSDs' parent buckets.</summary>
    public static IEnumerable<string> GetCrushHosts(OsdMap map, IEnumerable<OsdId> osds) =>
        osds.SelectMany(osd => map.Crush.Tree.GetLocation(osd.Value).Take(1))
            .Select(static parent => parent.Name)
            .Distinct();

    /// <summary>
    /// Returns the hosts' CRUSH names and the host names that they report. A host that simulates several CRUSH hosts,
    /// as in a development cluster, matches none of them.
    /// </summary>
    /// <param name="reports">The reports of all OSDs.</param>
    public static string[] GetHostNames(OsdMap map, IEnumerable<OsdId> osds, IEnumerable<OsdStat> reports)
    {
        HashSet<string> hosts = [.. GetCrushHosts(map, osds)];
        IEnumerable<string> reportedHosts = reports
            .GroupBy(static r => r.Host, static r => new OsdId(r.Osd))
            .Where(reported =>
                reported.Key.Length > 0
                && GetCrushHosts(map, reported).ToArray() is [string only]
                && hosts.Contains(only)
            )
            .Select(static reported => reported.Key);
        return [.. hosts.Union(reportedHosts)];
    }
}

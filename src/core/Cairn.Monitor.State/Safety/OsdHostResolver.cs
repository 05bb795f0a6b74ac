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
        HashSet<string> crushHosts = [.. GetCrushHosts(map, osds)];
        List<string> reportedHosts = [];
        var osdsByReportedHost = reports.GroupBy(static report => report.Host, static report => new OsdId(report.Osd));
        foreach (IGrouping<string, OsdId> host in osdsByReportedHost)
        {
            if (host.Key.Length == 0)
            {
                continue;
            }

            // A reported name counts only if all OSDs that report it are under one CRUSH host, which is among those
            // sought.
            string[] crushNames = [.. GetCrushHosts(map, host)];
            if (crushNames.Length == 1 && crushHosts.Contains(crushNames[0]))
            {
                reportedHosts.Add(host.Key);
            }
        }

        return [.. crushHosts.Union(reportedHosts)];
    }
}

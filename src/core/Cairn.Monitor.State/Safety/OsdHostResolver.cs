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
    /// Returns all names of the hosts of <paramref name="osds"/>: their names in CRUSH (the placement hierarchy), and
    /// the host names that their OSDs report, which may be different.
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

            // A reported name counts only if it belongs to exactly one CRUSH host, and that is one of ours. In a
            // development cluster, one machine may simulate several CRUSH hosts.
            string[] crushNames = [.. GetCrushHosts(map, host)];
            if (crushNames.Length == 1 && crushHosts.Contains(crushNames[0]))
            {
                reportedHosts.Add(host.Key);
            }
        }

        return [.. crushHosts.Union(reportedHosts)];
    }
}

using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports OSDs that are kept in while they are down. If such an OSD is forgotten and then fails, its data is not
/// recovered.
/// </summary>
internal static class MaintenanceHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckNoOutFlags(input, checks);
        CheckHostsInMaintenance(input, checks);
    }

    private static void CheckNoOutFlags(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach ((OsdId osd, OsdRecord record) in input.State.Osds)
        {
            if (!record.NoOut)
            {
                continue;
            }

            string location = OsdLocationFormatter.Format(input.Map, osd.Value);
            string detail = $"osd.{osd.Value} ({location}) has the noout flag set";
            findings.Add(Finding.ForOsd(osd.Value, detail));
        }

        checks.AddIfAny("OSD_FLAGS", HealthSeverity.HealthWarn, findings, count =>
            $"{count} OSD(s) have the noout flag set"
        );
    }

    private static void CheckHostsInMaintenance(HealthInput input, HealthCheckCollector checks)
    {
        IEnumerable<string> hostOfEachOsd = input.State.InMaintenance.Select(osd => GetHostName(input.Map, osd));
        SortedSet<string> hosts = new(hostOfEachOsd, StringComparer.Ordinal);

        List<Finding> findings = [];
        foreach (string host in hosts)
        {
            findings.Add(new Finding(HealthSubjectKind.Host, host, $"{host} is in maintenance mode"));
        }

        checks.AddIfAny("HOST_IN_MAINTENANCE", HealthSeverity.HealthWarn, findings, count =>
            $"{count} host(s) in maintenance mode: {string.Join(", ", hosts)}"
        );
    }

    /// <summary>Returns the name of the OSD's parent bucket, or its own name if it has no parent.</summary>
    private static string GetHostName(OsdMap map, OsdId osd)
    {
        ImmutableArray<CrushLocation> location = map.Crush.Tree.GetLocation(osd.Value);
        return location.IsEmpty ? osd.ToString() : location[0].Name;
    }
}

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
        CheckStalledOperations(input, checks);
        CheckHostsInMaintenance(input, checks);
    }

    private static void CheckNoOutFlags(HealthInput input, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach ((OsdId osd, OsdRecord record) in input.State.Osds)
        {
            if (!record.NoOut)
            {
                continue;
            }

            string location = OsdLocationFormatter.Format(input.Map, osd.Value);
            detail.Add(
                $"osd.{osd.Value} ({location}) has the noout flag set; "
                    + $"unset it with 'cairn osd unset-group noout {osd.Value}'"
            );
        }

        checks.AddIfAny("OSD_FLAGS", HealthSeverity.HealthWarn, detail, count =>
            $"{count} OSD(s) have the noout flag set"
        );
    }

    private static void CheckStalledOperations(HealthInput input, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach ((ulong id, string blocker) in input.StalledOperations)
        {
            detail.Add($"operation {id}: {blocker}; to undo it, run 'cairn operation cancel {id}'");
        }

        checks.AddIfAny("OPERATION_STALLED", HealthSeverity.HealthWarn, detail, count =>
            $"{count} operation(s) are making no progress"
        );
    }

    private static void CheckHostsInMaintenance(HealthInput input, HealthCheckCollector checks)
    {
        IEnumerable<string> hostOfEachOsd = input.State.InMaintenance.Select(osd => GetHostName(input.Map, osd));
        SortedSet<string> hosts = new(hostOfEachOsd, StringComparer.Ordinal);

        List<string> detail = [];
        foreach (string host in hosts)
        {
            detail.Add(
                $"{host} is in maintenance mode; run 'cairn host maintenance exit {host}' when maintenance is complete"
            );
        }

        checks.AddIfAny("HOST_IN_MAINTENANCE", HealthSeverity.HealthWarn, detail, count =>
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

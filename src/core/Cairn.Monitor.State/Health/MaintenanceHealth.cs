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
        checks.AddIfAny(
            "OSD_FLAGS",
            HealthSeverity.HealthWarn,
            [
                .. input
                    .State.Osds.Where(static o => o.Value.NoOut)
                    .Select(static o => o.Key.Value)
                    .Select(osd =>
                        $"osd.{osd} ({OsdLocationFormatter.Format(input.Map, osd)}) has the noout flag set; "
                        + $"unset it with 'cairn osd unset-group noout {osd}'"
                    ),
            ],
            n => $"{n} OSD(s) have the noout flag set"
        );
        checks.AddIfAny(
            "OPERATION_STALLED",
            HealthSeverity.HealthWarn,
            [
                .. input.StalledOperations.Select(static o =>
                    $"operation {o.Id}: {o.Blocker}; to undo it, run 'cairn operation cancel {o.Id}'"
                ),
            ],
            n => $"{n} operation(s) are making no progress"
        );
        string[] hosts =
        [
            .. input
                .State.InMaintenance.Select(osd => GetHostName(input.Map, osd))
                .Distinct()
                .Order(StringComparer.Ordinal),
        ];
        checks.AddIfAny(
            "HOST_IN_MAINTENANCE",
            HealthSeverity.HealthWarn,
            [
                .. hosts.Select(static host =>
                    $"{host} is in maintenance mode; run 'cairn host maintenance exit {host}' when maintenance is complete"
                ),
            ],
            n => $"{n} host(s) in maintenance mode: {string.Join(", ", hosts)}"
        );
    }

    private static string GetHostName(OsdMap map, OsdId osd) =>
        map.Crush.Tree.GetLocation(osd.Value) is [var parent, ..] ? parent.Name : osd.ToString();
}

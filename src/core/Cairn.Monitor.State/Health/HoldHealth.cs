using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports OSDs that are kept in while they are down. If they are forgotten and die, their data gets no new copies.</summary>
internal static class HoldHealth
{
    public static void Check(HealthInput input, HealthChecks checks)
    {
        checks.AddIfAny(
            "OSD_FLAGS",
            HealthSeverity.HealthWarn,
            [
                .. input.State.Osds.Where(static o => o.Value.NoOut).Select(static o => o.Key.Value).Select(osd =>
                    $"osd.{osd} ({OsdPlace.Of(input.Map, osd)}) has the flag noout: 'cairn osd unset-group noout {osd}' clears it"),
            ],
            n => $"{n} OSD(s) have the flag noout");
        string[] hosts = [.. input.State.InMaintenance.Select(osd => HostOf(input.Map, osd)).Distinct().Order(StringComparer.Ordinal)];
        checks.AddIfAny(
            "HOST_IN_MAINTENANCE",
            HealthSeverity.HealthWarn,
            [.. hosts.Select(static host => $"{host} is in maintenance: 'cairn host maintenance exit {host}' when the work is done")],
            n => $"{n} host(s) in maintenance: {string.Join(", ", hosts)}");
    }

    private static string HostOf(OsdMap map, OsdId osd) =>
        map.Crush.Tree.LocationOf(osd.Value) is [var parent, ..] ? parent.Name : osd.ToString();
}

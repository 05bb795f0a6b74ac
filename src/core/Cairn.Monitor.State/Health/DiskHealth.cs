using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports disks that are slow or failing.</summary>
internal static class DiskHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckSlowDisks(input, checks);
    }

    private static void CheckSlowDisks(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        List<OsdId> slowOsds = [];
        for (int id = 0; id < input.Map.Osds.Length; id++)
        {
            OsdId osd = new(id);
            if (!input.Map.IsSlow(osd))
            {
                continue;
            }

            // The leader has no description until its next evaluation of the disks.
            string description = input.SlowDisks.GetValueOrDefault(osd, "its disk is slow");
            string location = OsdLocationFormatter.Format(input.Map, id);
            findings.Add(Finding.ForOsd(id, $"{osd} ({location}): {description}"));
            slowOsds.Add(osd);
        }

        checks.AddIfAny("OSD_SLOW_DISK", HealthSeverity.HealthWarn, findings, count =>
            $"{count} OSD(s) have much higher disk latency than their peers: {string.Join(", ", slowOsds)}"
        );
    }
}

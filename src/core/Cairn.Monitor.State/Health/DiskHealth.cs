using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports disks that are slow or failing.</summary>
internal static class DiskHealth
{
    /// <summary>Limits each text that an OSD contributes.</summary>
    private const int MaxTextLength = 400;

    private const long HourMs = 3_600_000;

    /// <summary>The disks are checked hourly, so an older result means that several checks have failed.</summary>
    private const long StaleAfterHours = 3;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckSlowDisks(input, checks);
        CheckFailingDisks(input, checks);
    }

    private static void CheckFailingDisks(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (OsdStat stat in input.GetUpOsdStats().Where(static stat => stat.FailingDisks.Count > 0))
        {
            string location = OsdLocationFormatter.Format(input.Map, stat.Osd);
            IEnumerable<string> disks = stat.FailingDisks.Select(disk => Describe(disk, input.NowUnixMs));
            findings.Add(Finding.ForOsd(stat.Osd, $"osd.{stat.Osd} ({location}): {string.Join(". ", disks)}"));
        }

        checks.AddIfAny("OSD_DISK_FAILING", HealthSeverity.HealthWarn, findings, count =>
            $"{count} OSD(s) have a disk with SMART warnings"
        );
    }

    private static string Describe(SmartReport disk, long nowUnixMs)
    {
        string name = PrintableText.Truncate(
            $"{disk.Device} ({disk.Model}, serial number {disk.Serial})",
            MaxTextLength
        );
        string warnings = PrintableText.Truncate(string.Join("; ", disk.Warnings), MaxTextLength);
        long ageHours = (nowUnixMs - disk.CheckedUnixMs) / HourMs;
        if (ageHours < StaleAfterHours)
        {
            return $"{name}: {warnings}";
        }

        return $"{name}: {warnings} (last checked {ageHours} hours ago; see 'journalctl -u cairn-smart' on its host)";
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

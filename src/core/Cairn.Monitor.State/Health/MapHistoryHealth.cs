using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports divergent map histories between monitors and OSDs.</summary>
internal static class MapHistoryHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        LostHistory? lost = input.LostHistory;
        if (lost is { IsConfirmed: true })
        {
            ReportLostHistory(input.Map, lost, checks);
        }
        else if (lost is not null)
        {
            ReportDivergentOsds(input.Map, lost, checks);
        }

        CheckOrphanedPgs(input, checks);
    }

    private static void ReportLostHistory(OsdMap map, LostHistory lost, HealthCheckCollector checks)
    {
        string summary =
            "the monitors' map history was lost or rolled back: "
            + $"their latest map is {lost.Newest.Epoch}, but {lost.ReporterSummary}";
        string effect =
            "all changes are rejected, new clients cannot open pools, and OSDs cannot boot; "
            + "running OSDs and clients keep using their current maps";
        Finding[] findings = [.. DescribeReporters(map, lost)];
        string[] detail = [.. findings.Select(static finding => finding.Detail), effect];
        ulong count = (ulong)findings.Length;
        checks.Add("MON_HISTORY_LOST", HealthSeverity.HealthErr, summary, count, detail, findings: findings);
    }

    private static void ReportDivergentOsds(OsdMap map, LostHistory lost, HealthCheckCollector checks)
    {
        string summary =
            $"divergent map history: {lost.ReporterSummary}, "
            + "which is unknown to the monitors and not confirmed by other OSDs";
        Finding[] findings = [.. DescribeReporters(map, lost)];
        string[] detail =
        [
            .. findings.Select(static finding => finding.Detail),
            "the listed OSDs reject the monitors' maps; a higher epoch does not show which history has the newer data",
            "if the other hosts were restored from snapshots or backups, "
                + "only these OSDs have the writes that were made after the histories diverged",
        ];
        ulong count = (ulong)findings.Length;
        checks.Add("OSD_DIVERGENT_HISTORY", HealthSeverity.HealthErr, summary, count, detail, findings: findings);
    }

    /// <summary>Returns a detail line for each OSD that has a map which the monitors do not know.</summary>
    private static IEnumerable<Finding> DescribeReporters(OsdMap map, LostHistory lost)
    {
        foreach ((OsdId osd, MapVersion newest) in lost.Reporters)
        {
            string line = $"{osd} has map {newest}, but the monitors' latest map is {lost.Newest}";

            // An OSD can boot only into its own history, so the epoch of its last boot belongs to both.
            Epoch sharedEpoch = map.GetOsd(osd)?.UpFrom ?? Epoch.None;
            if (sharedEpoch != Epoch.None && sharedEpoch < newest.Epoch)
            {
                line += $"; the histories diverge between {sharedEpoch} and {newest.Epoch}";
            }

            yield return Finding.ForOsd(osd.Value, line);
        }
    }

    private static void CheckOrphanedPgs(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (OsdStat stat in input.Stats.Osds)
        {
            if (stat.OrphanedPgs > 0)
            {
                string detail =
                    $"osd.{stat.Osd} stores {stat.OrphanedPgs} PG(s) of pools that are missing from the OSD map "
                    + "although no removal was recorded";
                findings.Add(Finding.ForOsd(stat.Osd, detail));
            }
        }

        checks.AddIfAny("PG_ORPHANED", HealthSeverity.HealthErr, findings, count =>
            $"{count} OSD(s) have PGs from unknown pools"
        );
    }
}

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
        string[] detail =
        [
            "all changes are rejected, and new clients cannot open pools; "
                + "OSDs and running clients keep using their current maps; "
                + "do not restart any OSD, because OSDs cannot boot until this problem is resolved",
            "to recover, stop all monitors, restore their most recent data directories, and start them again",
            "if those directories are lost, "
                + "run 'cairn-mon promote --id NAME' to rebuild one monitor from the OSDs' maps",
            "alternatively, to discard the data on these OSDs (for example, after disaster recovery), stop them, "
                + "run 'cairn osd down N' and 'cairn osd destroy N --yes-i-really-mean-it' for each, "
                + "and recreate their stores",
            .. DescribeReporters(map, lost),
        ];
        checks.Add("MON_HISTORY_LOST", HealthSeverity.HealthErr, summary, (ulong)lost.Reporters.Length, detail);
    }

    private static void ReportDivergentOsds(OsdMap map, LostHistory lost, HealthCheckCollector checks)
    {
        string summary =
            $"divergent map history: {lost.ReporterSummary}, "
            + "which is unknown to the monitors and not confirmed by other OSDs";
        string[] detail =
        [
            "the listed OSDs reject the monitors' maps; a higher epoch does not show which history has the newer data",
            "if the other hosts were restored from snapshots or backups, "
                + "only these OSDs have the writes that were made after the histories diverged, "
                + "and destroying them loses those writes; see OSD_DIVERGENT_HISTORY in health.md",
            "if you do not need the data on these OSDs, run 'cairn osd destroy' for each and recreate its store",
            .. DescribeReporters(map, lost),
        ];
        checks.Add("OSD_DIVERGENT_HISTORY", HealthSeverity.HealthErr, summary, (ulong)lost.Reporters.Length, detail);
    }

    /// <summary>Returns a detail line for each OSD that has a map which the monitors do not know.</summary>
    private static IEnumerable<string> DescribeReporters(OsdMap map, LostHistory lost)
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

            yield return line;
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
                    + "although no removal was recorded; see the OSD's log";
                findings.Add(Finding.ForOsd(stat.Osd, detail));
            }
        }

        checks.AddIfAny("PG_ORPHANED", HealthSeverity.HealthErr, findings, count =>
            $"{count} OSD(s) have PGs from unknown pools"
        );
    }
}

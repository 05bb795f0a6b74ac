using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports divergent map histories between monitors and OSDs.</summary>
internal static class MapHistoryHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        if (input.LostHistory is { } lost)
        {
            CheckLostHistory(input.Map, lost, checks);
        }

        checks.AddIfAny(
            "PG_ORPHANED",
            HealthSeverity.HealthErr,
            [
                .. input
                    .Stats.Osds.Where(static s => s.OrphanedPgs > 0)
                    .Select(static s =>
                        $"osd.{s.Osd} stores {s.OrphanedPgs} PG(s) of pools that are missing from the OSD map although no removal was recorded; "
                        + "see the OSD's log"
                    ),
            ],
            n => $"{n} OSD(s) have PGs from unknown pools"
        );
    }

    private static void CheckLostHistory(OsdMap map, LostHistory lost, HealthCheckCollector checks)
    {
        // An OSD can boot only into its own history, so the epoch of its last boot belongs to both.
        IEnumerable<string> mapDetails = lost.Reporters.Select(w =>
            $"{w.Osd} has map {w.Newest}, but the monitors' latest map is {lost.Newest}"
            + (
                map.GetOsd(w.Osd)?.UpFrom is { Value: > 0 } shared && shared < w.Newest.Epoch
                    ? $"; the histories diverge between {shared} and {w.Newest.Epoch}"
                    : ""
            )
        );
        if (lost.IsConfirmed)
        {
            checks.Add(
                "MON_HISTORY_LOST",
                HealthSeverity.HealthErr,
                $"the monitors' map history was lost or rolled back: their latest map is {lost.Newest.Epoch}, but {lost.ReporterSummary}",
                (ulong)lost.Reporters.Length,
                [
                    "all changes are rejected, and new clients cannot open pools; OSDs and running clients keep using their current maps; "
                        + "do not restart any OSD, because OSDs cannot boot until this problem is resolved",
                    "to recover, stop all monitors, restore their most recent data directories, and start them again",
                    "if those directories are lost, run 'cairn-mon promote --id NAME' to rebuild one monitor from the OSDs' maps",
                    "alternatively, to discard the data on these OSDs (for example, after disaster recovery), stop them, "
                        + "run 'cairn osd down N' and 'cairn osd destroy N --yes-i-really-mean-it' for each, and recreate their stores",
                    .. mapDetails,
                ]
            );
        }
        else
        {
            checks.Add(
                "OSD_DIVERGENT_HISTORY",
                HealthSeverity.HealthErr,
                $"divergent map history: {lost.ReporterSummary}, which is unknown to the monitors and not confirmed by other OSDs",
                (ulong)lost.Reporters.Length,
                [
                    "the listed OSDs reject the monitors' maps; a higher epoch does not show which history has the newer data",
                    "if the other hosts were restored from snapshots or backups, only these OSDs have the writes that were made after "
                        + "the histories diverged, and destroying them loses those writes; see OSD_DIVERGENT_HISTORY in health.md",
                    "if you do not need the data on these OSDs, run 'cairn osd destroy' for each and recreate its store",
                    .. mapDetails,
                ]
            );
        }
    }
}

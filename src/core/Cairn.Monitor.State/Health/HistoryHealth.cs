using Cairn.Maps.Stats;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports monitors and OSDs whose histories of maps differ.</summary>
internal static class HistoryHealth
{
    public static void Check(HealthInput input, HealthChecks checks)
    {
        if (input.LostPast is { } lost)
        {
            CheckPast(lost, checks);
        }

        checks.AddIfAny(
            "PG_ORPHANED",
            HealthSeverity.HealthErr,
            [.. input.Stats.Osds.Where(static s => s.OrphanedPgs > 0).Select(static s =>
                $"osd.{s.Osd} keeps {s.OrphanedPgs} pgs whose pools the map neither has nor says were removed: see its log")],
            n => $"{n} OSDs keep pgs of unknown pools");
    }

    private static void CheckPast(LostPast lost, HealthChecks checks)
    {
        IEnumerable<string> known = lost.Witnesses.Select(w => $"{w.Osd} has map {w.Newest}, the monitors' newest is {lost.Newest}");
        if (lost.IsBelieved)
        {
            checks.Add(
                "MON_HISTORY_LOST",
                HealthSeverity.HealthErr,
                $"the monitors have lost a part of their past: their newest map is {lost.Newest.Epoch}, {lost.WhoKnowsWhat}",
                (ulong)lost.Witnesses.Length,
                [
                    "no change is made; OSDs and clients go on with the maps that they have: restart no OSD meanwhile, it would wait",
                    "stop all monitors, put their newest folders back and start them",
                    "if those are gone, 'cairn-mon promote --id NAME' has one of them go on from what the OSDs know",
                    "if the monitors are to go on without what these OSDs know, as after a rescue: stop them, 'cairn osd down N' and "
                        + "'cairn osd destroy N --yes-i-really-mean-it' for each, and give it a new store",
                    .. known,
                ]);
        }
        else
        {
            checks.Add(
                "OSD_FOREIGN_HISTORY",
                HealthSeverity.HealthErr,
                $"{lost.WhoKnowsWhat}, which no other OSD confirms",
                (ulong)lost.Witnesses.Length,
                ["it follows no map of these monitors; if their data is the newest, give it a new store: 'cairn osd destroy'", .. known]);
        }
    }
}

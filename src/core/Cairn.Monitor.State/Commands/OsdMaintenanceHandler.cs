using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Handles per-OSD noout and maintenance, which keep individual OSDs in while they are down. The cluster-wide noout
/// flag does that too, but it also prevents recovery from an unrelated disk failure during the work.
/// </summary>
internal static class OsdMaintenanceHandler
{
    public static ChangeResult Apply(Draft draft, OsdMaintenance command)
    {
        ChangeResult? refusal = OsdStateHandler.CheckOsdsExist(draft, command.Osds);
        if (refusal is not null)
        {
            return refusal;
        }

        if (!command.Maintenance)
        {
            return ChangeNoOut(draft, command);
        }

        return command.Release ? ExitMaintenance(draft, command) : EnterMaintenance(draft, command);
    }

    private static ChangeResult ChangeNoOut(Draft draft, OsdMaintenance command)
    {
        foreach (int id in command.Osds)
        {
            OsdId osd = new(id);
            draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { NoOut = !command.Release });
        }

        string verb = command.Release ? "unset" : "set";
        return ChangeResult.Ok($"{verb} noout for {OsdStateHandler.FormatOsds(command.Osds)}");
    }

    private static ChangeResult EnterMaintenance(Draft draft, OsdMaintenance command)
    {
        // Two concurrent requests could both pass the safety check, each for a host that the other one depends on.
        if (!command.Force && HaveOthersEnteredSinceCheck(draft, command))
        {
            return ChangeResult.Refused(
                ErrorCode.ConcurrentChange,
                "another host entered maintenance mode during the safety check; run the command again"
            );
        }

        SetInMaintenance(draft, command.Osds, isInMaintenance: true);
        return ChangeResult.Ok($"{OsdStateHandler.FormatOsds(command.Osds)} entered maintenance mode");
    }

    private static ChangeResult ExitMaintenance(Draft draft, OsdMaintenance command)
    {
        string osds = OsdStateHandler.FormatOsds(command.Osds);

        // It is not an error if no OSD is in maintenance, so that an interrupted script can be run again.
        bool isAnyInMaintenance = command.Osds.Any(id => draft.GetOsdRecord(new OsdId(id)).InMaintenance);
        if (!isAnyInMaintenance)
        {
            string target = command.DisplayName.Length > 0 ? command.DisplayName : osds;
            return ChangeResult.Ok($"{target} is not in maintenance mode; nothing was changed");
        }

        SetInMaintenance(draft, command.Osds, isInMaintenance: false);
        return ChangeResult.Ok($"{osds} exited maintenance mode");
    }

    /// <summary>Whether an OSD is in maintenance that the leader's safety check did not take into account.</summary>
    private static bool HaveOthersEnteredSinceCheck(Draft draft, OsdMaintenance command)
    {
        bool WasChecked(int id) => command.AlreadyInMaintenance.Contains(id) || command.Osds.Contains(id);

        return draft.Osds.Any(osd => osd.Value.InMaintenance && !WasChecked(osd.Key.Value));
    }

    private static void SetInMaintenance(Draft draft, IEnumerable<int> ids, bool isInMaintenance)
    {
        foreach (int id in ids)
        {
            OsdId osd = new(id);
            draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { InMaintenance = isInMaintenance });
        }
    }
}

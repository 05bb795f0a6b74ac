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
        if (Validate(draft, command) is { } refusal)
        {
            return refusal;
        }

        string osds = string.Join(", ", command.Osds.Select(static id => $"osd.{id}"));

        // This is not an error, so that an interrupted script can be run again.
        if (
            command is { Maintenance: true, Release: true }
            && !command.Osds.Any(id => draft.GetOsdRecord(new OsdId(id)).InMaintenance)
        )
        {
            return ChangeResult.Ok(
                $"{(command.DisplayName.Length > 0 ? command.DisplayName : osds)} is not in maintenance mode; nothing was changed"
            );
        }

        foreach (OsdId osd in command.Osds.Select(static id => new OsdId(id)))
        {
            OsdRecord record = draft.GetOsdRecord(osd);
            draft.SetOsdRecord(
                osd,
                command.Maintenance
                    ? record with
                    {
                        InMaintenance = !command.Release,
                    }
                    : record with
                    {
                        NoOut = !command.Release,
                    }
            );
        }

        return ChangeResult.Ok(
            (command.Maintenance, command.Release) switch
            {
                (true, false) => $"{osds} entered maintenance mode",
                (true, true) => $"{osds} exited maintenance mode",
                (false, false) => $"set noout for {osds}",
                (false, true) => $"unset noout for {osds}",
            }
        );
    }

    private static ChangeResult? Validate(Draft draft, OsdMaintenance command)
    {
        if (command.Osds.Count == 0)
        {
            return ChangeResult.Invalid("specify at least one OSD");
        }

        if (command.Osds.Where(id => draft.Map.GetOsd(new OsdId(id)) is null).ToArray() is [int unknown, ..])
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{unknown} does not exist");
        }

        // Two concurrent requests could both pass the safety check, each for a host that the other one depends on.
        return
            command is { Maintenance: true, Release: false, Force: false }
            && draft.Osds.Any(o =>
                o.Value.InMaintenance
                && !command.AlreadyInMaintenance.Contains(o.Key.Value)
                && !command.Osds.Contains(o.Key.Value)
            )
            ? ChangeResult.Refused(
                ErrorCode.ConcurrentChange,
                "another host entered maintenance mode during the safety check; run the command again"
            )
            : null;
    }
}

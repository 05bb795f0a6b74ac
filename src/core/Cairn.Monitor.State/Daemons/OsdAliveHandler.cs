using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>
/// Records in the map that an OSD was alive at an epoch (<c>up_thru</c>). An OSD requests this before one of its PGs
/// goes active.
/// </summary>
internal static class OsdAliveHandler
{
    /// <summary>
    /// Raises an OSD's <c>up_thru</c>, the latest epoch (map version) through which it is recorded as having been
    /// alive. The request must come from the OSD's current process.
    /// </summary>
    public static ChangeResult Apply(Draft draft, OsdAlive alive)
    {
        OsdId osd = new(alive.Osd);
        OsdState? state = draft.GetOsd(osd);

        // UpFrom is the epoch in which the OSD was last marked up, so it identifies one process.
        if (state is not { Up: true } || state.UpFrom.Value != alive.UpFrom)
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osd} is down or has restarted since it sent this request"
            );
        }

        if (alive.UpThru > draft.PreviousMap.Epoch.Value)
        {
            return ChangeResult.Invalid(
                $"{osd} requested up_thru e{alive.UpThru}, but the latest epoch is {draft.PreviousMap.Epoch}"
            );
        }

        // A late or repeated request succeeds, but never lowers the value.
        if (alive.UpThru > state.UpThru.Value)
        {
            draft.SetOsd(osd, state with { UpThru = new Epoch(alive.UpThru) });
        }

        return ChangeResult.Ok();
    }
}

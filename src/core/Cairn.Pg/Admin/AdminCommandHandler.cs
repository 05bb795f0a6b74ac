using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Admin;

/// <summary>Executes administrative commands on the primary.</summary>
internal sealed class AdminCommandHandler(
    PgContext pg,
    LostObjectHandler lostObjects,
    RecoveryCoordinator coordinator,
    Scrubber scrubber
)
{
    /// <summary>Executes a command, or logs a warning if this OSD is not the active primary.</summary>
    public void OnCommand(AdminCommand command)
    {
        // A scrub waits until the PG is clean anyway, so a primary accepts it even before it is active.
        bool isScrubOnPrimary = command is ScrubCommand && pg.IsPrimary;
        if (!pg.IsActive && !isScrubOnPrimary)
        {
            pg.LogEvent(
                PgEventLevel.Warning,
                $"cannot execute {command.GetType().Name}: this OSD is not the active primary"
            );
            return;
        }

        switch (command)
        {
            case ForceRecovery force:
                coordinator.IsForced = force.Force;
                pg.MarkStatsDirty();
                break;
            case MarkUnfoundLost { Delete: true }:
                lostObjects.DeleteUnfound();
                break;
            case MarkUnfoundLost:
                lostObjects.RevertUnfound();
                break;
            default:
                scrubber.OnCommand(command);
                break;
        }
    }
}

using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>Applies what the leader has decided about an OSD with a slow disk, unless that is outdated.</summary>
internal static class SlowDiskHandler
{
    public static ChangeResult Apply(Draft draft, SlowDiskStep step)
    {
        OsdId osd = new(step.Osd);
        OsdState? state = draft.GetOsd(osd);
        bool isSameDisk = state is { Destroyed: false } && state.CreatedIn.Value == step.CreatedIn;
        if (!isSameDisk)
        {
            return ChangeResult.Ok($"the disk of {osd} has been removed");
        }

        // An OSD cannot come up and go down in the same epoch.
        bool canGoDown = state!.Up && state.UpFrom != draft.NextEpoch;
        switch (step.Action)
        {
            case SlowDiskAction.Avoid when state.SlowDisk == SlowDiskState.None:
            case SlowDiskAction.Release when state.SlowDisk == SlowDiskState.Held:
                draft.SetOsd(osd, state with { SlowDisk = SlowDiskState.Avoided });
                return ChangeResult.Ok($"{osd} is avoided");

            case SlowDiskAction.Hold when state.IsSlow && canGoDown:
                OsdState held = state with { SlowDisk = SlowDiskState.Held };
                OsdDownHandler.MarkDown(draft, osd, held, DownCause.Stopped, step.Reason);
                return ChangeResult.Ok($"marked {osd} down");

            case SlowDiskAction.Drain when state.IsSlow && state.In:
                OsdOutHandler.MarkOut(draft, osd, state, step.Reason);
                return ChangeResult.Ok($"marked {osd} out");

            case SlowDiskAction.Restore when state.IsSlow:
                Restore(draft, osd, state);
                return ChangeResult.Ok($"{osd} is no longer slow");

            default:
                return ChangeResult.Ok($"{osd} has changed in the meantime");
        }
    }

    private static void Restore(Draft draft, OsdId osd, OsdState state)
    {
        OsdState restored = state with { SlowDisk = SlowDiskState.None };
        draft.SetOsd(osd, restored);
        draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { SlowDiskRestoredUnixMs = draft.ClockMs });

        // An OSD that is down is marked in when it boots.
        if (restored is { Up: true, AutoOut: true } && !draft.Map.Flags.HasFlag(OsdMapFlags.NoIn))
        {
            OsdStateHandler.RestoreWeight(draft, osd, restored);
        }
    }
}

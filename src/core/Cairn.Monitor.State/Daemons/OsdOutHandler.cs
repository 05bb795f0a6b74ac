using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>
/// Marks an OSD out after it has been down for too long, so that its data is recovered elsewhere. It is marked in again
/// when it boots.
/// </summary>
internal static class OsdOutHandler
{
    public static ChangeResult Apply(Draft draft, OsdMarkOut change)
    {
        OsdId osd = new(change.Osd);
        OsdState? state = draft.GetOsd(osd);
        if (state is not { Up: false, In: true } || state.DownAt.Value != change.DownAt)
        {
            return ChangeResult.Ok($"{osd} is already out, or is up again");
        }

        MarkOut(draft, osd, state, change.Reason);
        return ChangeResult.Ok($"marked {osd} out");
    }

    public static void MarkOut(Draft draft, OsdId osd, OsdState state, string reason)
    {
        draft.SetOsd(osd, state with { Weight = 0, AutoOut = true });
        draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { WeightBeforeOut = state.Weight });
        draft.SetChangeReason(osd, reason);
    }
}

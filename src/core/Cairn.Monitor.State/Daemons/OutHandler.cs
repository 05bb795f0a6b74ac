using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>Marks an OSD out that was down for too long, so that its data moves elsewhere. It is marked in again when it boots.</summary>
internal static class OutHandler
{
    public static ChangeResult Apply(Draft draft, OsdMarkOut change)
    {
        OsdId osd = new(change.Osd);
        if (draft.OsdOf(osd) is not { Up: false, In: true } state || state.DownAt.Value != change.DownAt)
        {
            return ChangeResult.Ok($"{osd} is out already, or up");
        }

        draft.SetOsd(osd, state with { Weight = 0, AutoOut = true });
        draft.SetRecord(osd, draft.RecordOf(osd) with { WeightBeforeOut = state.Weight });
        draft.Explain(osd, change.Reason);
        return ChangeResult.Ok($"{osd} marked out");
    }
}

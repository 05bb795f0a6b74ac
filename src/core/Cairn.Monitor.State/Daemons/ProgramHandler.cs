using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>
/// An OSD that runs said in its reports what its program understands; its boot was not noted, for other monitors' programs were older then.
/// </summary>
internal static class ProgramHandler
{
    public static ChangeResult Apply(Draft draft, OsdProgram program)
    {
        OsdId osd = new(program.Osd);
        if (draft.Map.Osd(osd) is not { Up: true } state || state.UpFrom.Value != program.UpFrom)
        {
            return ChangeResult.Refused(ErrorCode.OsdDown, $"{osd} is not up, or of a later incarnation");
        }

        draft.SetRecord(osd, draft.RecordOf(osd) with { Rules = program.Rules });
        return ChangeResult.Ok();
    }
}

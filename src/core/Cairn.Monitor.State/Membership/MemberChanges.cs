using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Membership;

/// <summary>Recognizes the changes that alter the monitors' membership, and so the quorum.</summary>
public static class MemberChanges
{
    /// <summary>
    /// Before such a change is proposed, everything before it must have been applied: so whoever has it in
    /// the log knows that the rest is committed.
    /// </summary>
    public static bool IsOne(Change change) =>
        change.KindCase is Change.KindOneofCase.MonitorsFound or Change.KindOneofCase.MonitorReady
        || change.Command?.ActionCase == Command.ActionOneofCase.MonRemove;
}

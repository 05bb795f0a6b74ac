using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Membership;

/// <summary>Identifies the changes that alter monitor membership, and therefore the quorum.</summary>
public static class MembershipChangeClassifier
{
    /// <summary>
    /// Whether a change alters the membership. All earlier entries must be applied before such a change is proposed, so
    /// that a monitor that has it in its log knows that they are committed.
    /// </summary>
    public static bool IsMembershipChange(Change change) =>
        change.KindCase is Change.KindOneofCase.MonitorMapInit or Change.KindOneofCase.MonitorReady
        || change.Command?.ActionCase == Command.ActionOneofCase.MonRemove;
}

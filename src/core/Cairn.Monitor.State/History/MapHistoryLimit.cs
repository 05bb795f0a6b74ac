using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.History;

/// <summary>
/// Bounds the size of the map history by refusing the commands that add large incrementals. Trimming it instead would
/// take from peering the epochs that it needs. Boots, failures and administrators are never refused.
/// </summary>
internal static class MapHistoryLimit
{
    /// <summary>Returns the refusal of a command for which the history has no room, or null.</summary>
    public static ChangeResult? Check(Draft draft, Command command, string entity)
    {
        long bytes = draft.PreviousState.History.Bytes;
        if (bytes <= MapHistory.MaxBytes || draft.IsFromRelease01)
        {
            return null;
        }

        if (!AddsLargeIncremental(command) || !IsLimited(draft.Map, entity))
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            $"the monitors retain {bytes >> 20} MiB of past maps, and trim them only once all PGs are clean; "
                + "wait for that, or let an administrator run this command"
        );
    }

    private static bool IsLimited(OsdMap map, string entity)
    {
        bool isClient = entity.StartsWith("client.", StringComparison.Ordinal);
        return isClient && !MonCaps.Parse(ClientCaps.Get(map, entity).Mon).Allows(Access.All);
    }

    private static bool AddsLargeIncremental(Command command) =>
        command.ActionCase
            is Action.CrushAdd
                or Action.CrushCreateOrMove
                or Action.CrushMove
                or Action.CrushLink
                or Action.CrushRemove
                or Action.CrushReweight
                or Action.CrushReweightSubtree
                or Action.CrushReweightAll
                or Action.CrushAddBucket
                or Action.CrushRenameBucket
                or Action.CrushSwapBuckets
                or Action.CrushSetDeviceClass
                or Action.CrushRemoveDeviceClass
                or Action.CrushRenameClass
                or Action.CrushRuleCreate
                or Action.CrushRuleRemove
                or Action.CrushRuleRename
                or Action.CrushWeightSetCreate
                or Action.CrushWeightSetRemove
                or Action.CrushWeightSetReweight
                or Action.CrushSetMap
                or Action.CrushSetTunables
                or Action.OperationStart
                or Action.UpmapPlan;
}

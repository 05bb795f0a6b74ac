using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Applies a balancer plan atomically.</summary>
internal static class UpmapPlanHandler
{
    /// <summary>
    /// Applies all upmap changes of a plan or none of them, and only to the very map for which it was computed.
    /// </summary>
    public static ChangeResult Apply(Draft draft, UpmapPlan command)
    {
        // A failure domain, weight or pool may have changed since the plan was computed, in an earlier epoch or earlier
        // in this log entry. The plan could then be harmful.
        bool isMapUnchanged =
            draft.PreviousMap.Epoch.Value == command.Epoch && ReferenceEquals(draft.Map, draft.PreviousMap);
        if (!isMapUnchanged)
        {
            return ChangeResult.Refused(
                ErrorCode.ConcurrentChange,
                $"the plan was computed for epoch {command.Epoch}, but the map has since changed; run the command again"
            );
        }

        // The plan is applied entirely or not at all, so its changes are collected in a separate draft.
        Draft planned = new(draft.PreviousState, draft.Map, draft.Limits, draft.FeatureLevel);
        foreach (UpmapItemsSet change in command.Changes)
        {
            ChangeResult result = ApplyChange(planned, change);
            if (result.Status != CommandStatus.Ok)
            {
                return result;
            }
        }

        draft.Map = planned.Map;
        return ChangeResult.Ok($"updated the upmap items of {command.Changes.Count} PG(s)");
    }

    /// <summary>Sets the upmap items of one PG, or removes them if the change has none.</summary>
    private static ChangeResult ApplyChange(Draft draft, UpmapItemsSet change)
    {
        if (change.Items.Count == 0)
        {
            return PgOverrideHandler.RemoveUpmapItems(draft, new UpmapItemsRemove { Pg = change.Pg });
        }

        return PgOverrideHandler.SetUpmapItems(draft, change);
    }
}

using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Pools removed and renamed.</summary>
internal static class PoolHandler
{
    public static ChangeResult Remove(Draft draft, PoolRemove command)
    {
        if (draft.Map.FindPool(command.Name) is not { } pool)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"there is no pool '{command.Name}'");
        }

        if (command.ConfirmName != command.Name)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired, $"removing pool '{command.Name}' deletes all its data: confirm it with the pool's name");
        }

        if (pool.Flags.HasFlag(PoolFlags.NoDelete))
        {
            return ChangeResult.Refused(ErrorCode.PoolProtected, $"pool '{command.Name}' has the flag nodelete");
        }

        draft.Map = draft.Map with { Pools = draft.Map.Pools.Remove(pool.Id) };
        if (draft.Rules >= Rules.OneHistory)
        {
            draft.Map = draft.Map with { RemovedPools = draft.Map.RemovedPools.Add(pool.Id) };
        }

        CrushEditor editor = draft.EditCrush();
        if (editor.WeightSets.Remove(pool.Id))
        {
            draft.Map = draft.Map with { Crush = editor.ToMap() };
        }

        return ChangeResult.Ok($"pool '{pool.Name}' removed") with { Pool = pool.Id };
    }

    public static ChangeResult Rename(Draft draft, PoolRename command)
    {
        if (draft.Map.FindPool(command.Name) is not { } pool)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"there is no pool '{command.Name}'");
        }

        if (!PoolCreation.IsValidName(command.NewName))
        {
            return ChangeResult.Invalid(ErrorCode.InvalidName, $"'{command.NewName}' is no pool name");
        }

        if (draft.Map.FindPool(command.NewName) is { } other && other.Id != pool.Id)
        {
            return ChangeResult.Exists(ErrorCode.PoolExists, $"pool '{command.NewName}' exists");
        }

        draft.SetPool(pool with { Name = command.NewName, LastChange = draft.Next });
        return ChangeResult.Ok($"pool '{command.Name}' is now '{command.NewName}'") with { Pool = pool.Id };
    }
}

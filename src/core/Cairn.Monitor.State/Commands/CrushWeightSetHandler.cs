using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Handles the commands for weight sets, which override the hierarchy's weights for placement. A set applies to one
/// pool; the compat set applies to all pools without their own.
/// </summary>
internal static class CrushWeightSetHandler
{
    public static ChangeResult Create(Draft draft, CrushWeightSetCreate command) =>
        FindWeightSet(draft, command.Pool) is not { } set ? CreatePoolNotFoundError(command.Pool)
        : command.Positional && set.Pool is null
            ? ChangeResult.Invalid(
                "the compat weight set cannot be positional, because it is shared by pools of different sizes"
            )
        : set.Exists ? ChangeResult.Ok($"{set.Name} already exists")
        : CrushEditApplier.Apply(draft, force: false, $"created {set.Name}", editor =>
            editor.WeightSets.Create(set.Id, command.Positional ? set.Pool!.Size : 1)
        );

    public static ChangeResult Remove(Draft draft, CrushWeightSetRemove command) =>
        FindWeightSet(draft, command.Pool) is not { } set ? CreatePoolNotFoundError(command.Pool)
        : !set.Exists ? ChangeResult.Ok($"{set.Name} does not exist")
        : CrushEditApplier.Apply(draft, command.Force, $"removed {set.Name}", editor =>
            editor.WeightSets.Remove(set.Id)
        );

    public static ChangeResult Reweight(Draft draft, CrushWeightSetReweight command) =>
        FindWeightSet(draft, command.Pool) is not { } set ? CreatePoolNotFoundError(command.Pool)
        : !set.Exists
            ? ChangeResult.NotFound(ErrorCode.WeightSetNotFound, $"{set.Name} does not exist; create it first")
        : draft.Map.Crush.Tree.FindItem(command.Item) is null
            ? ChangeResult.NotFound(ErrorCode.CrushItemNotFound, $"'{command.Item}' is not in the CRUSH map")
        : !command.Weights.All(CrushHandler.IsValidWeight) ? CrushHandler.CreateWeightError()
        : CrushEditApplier.Apply(
            draft,
            command.Force,
            $"reweighted {command.Item} to {string.Join(' ', command.Weights.Select(CrushHandler.FormatWeight))} in {set.Name}",
            editor => editor.WeightSets.Reweight(set.Id, command.Item, [.. command.Weights.Select(FixedPoint.From)])
        );

    /// <returns>The weight set, or null if the pool does not exist.</returns>
    private static WeightSet? FindWeightSet(Draft draft, string poolName)
    {
        Pool? pool = draft.Map.FindPool(poolName);
        if (pool is null && poolName.Length > 0)
        {
            return null;
        }

        long id = pool?.Id ?? ChooseArgs.DefaultSet;
        return new WeightSet(
            id,
            pool,
            pool is null ? "the compat weight set" : $"the weight set of pool '{pool.Name}'",
            draft.Map.Crush.ChooseArgs.ContainsKey(id)
        );
    }

    private static ChangeResult CreatePoolNotFoundError(string name) =>
        ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{name}' does not exist");

    private sealed record WeightSet(long Id, Pool? Pool, string Name, bool Exists);
}

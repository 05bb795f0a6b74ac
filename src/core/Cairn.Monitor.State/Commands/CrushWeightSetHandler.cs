using Cairn.Crush;
using Cairn.Crush.Editing;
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
    /// <summary>
    /// Creates a weight set (a table of alternative placement weights) for a pool. If the command names no pool, it
    /// creates the compat set, which pools without their own share. A positional set has a weight for each replica.
    /// </summary>
    public static ChangeResult Create(Draft draft, CrushWeightSetCreate command)
    {
        // This describes the set whether or not it exists yet. Null means that the named pool does not exist.
        WeightSet? set = FindWeightSet(draft, command.Pool);
        if (set is null)
        {
            return CreatePoolNotFoundError(command.Pool);
        }

        int positions = 1;
        if (command.Positional)
        {
            if (set.Pool is null)
            {
                return ChangeResult.Invalid(
                    "the compat weight set cannot be positional, because it is shared by pools of different sizes"
                );
            }

            positions = set.Pool.Size;
        }

        if (set.Exists)
        {
            return ChangeResult.Ok($"{set.Name} already exists");
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.WeightSets.Create(set.Id, positions);
        return CrushEditApplier.Apply(draft, editor, force: false, $"created {set.Name}");
    }

    public static ChangeResult Remove(Draft draft, CrushWeightSetRemove command)
    {
        WeightSet? set = FindWeightSet(draft, command.Pool);
        if (set is null)
        {
            return CreatePoolNotFoundError(command.Pool);
        }

        if (!set.Exists)
        {
            return ChangeResult.Ok($"{set.Name} does not exist");
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.WeightSets.Remove(set.Id);
        return CrushEditApplier.Apply(draft, editor, command.Force, $"removed {set.Name}");
    }

    /// <summary>Sets the weights of an item in a weight set, one for each of the set's positions.</summary>
    public static ChangeResult Reweight(Draft draft, CrushWeightSetReweight command)
    {
        WeightSet? set = FindWeightSet(draft, command.Pool);
        if (set is null)
        {
            return CreatePoolNotFoundError(command.Pool);
        }

        if (!set.Exists)
        {
            return ChangeResult.NotFound(ErrorCode.WeightSetNotFound, $"{set.Name} does not exist; create it first");
        }

        if (draft.Map.Crush.Tree.FindItem(command.Item) is null)
        {
            return ChangeResult.NotFound(ErrorCode.CrushItemNotFound, $"'{command.Item}' is not in the CRUSH map");
        }

        if (!command.Weights.All(CrushHandler.IsValidWeight))
        {
            return CrushHandler.CreateWeightError();
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.WeightSets.Reweight(set.Id, command.Item, [.. command.Weights.Select(FixedPoint.From)]);

        string weights = string.Join(' ', command.Weights.Select(CrushHandler.FormatWeight));
        string message = $"reweighted {command.Item} to {weights} in {set.Name}";
        return CrushEditApplier.Apply(draft, editor, command.Force, message);
    }

    /// <summary>Describes the weight set of a pool, or the compat weight set if the name is empty.</summary>
    /// <returns>The weight set, or null if the pool does not exist.</returns>
    private static WeightSet? FindWeightSet(Draft draft, string poolName)
    {
        Pool? pool = draft.Map.FindPool(poolName);
        if (pool is null && poolName.Length > 0)
        {
            return null;
        }

        long id = pool?.Id ?? ChooseArgs.DefaultSet;
        string name = pool is null ? "the compat weight set" : $"the weight set of pool '{pool.Name}'";
        bool exists = draft.Map.Crush.ChooseArgs.ContainsKey(id);
        return new WeightSet(id, pool, name, exists);
    }

    private static ChangeResult CreatePoolNotFoundError(string name) =>
        ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{name}' does not exist");

    private sealed record WeightSet(long Id, Pool? Pool, string Name, bool Exists);
}

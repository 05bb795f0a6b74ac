using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that create, remove and rename CRUSH rules.</summary>
internal static class CrushRuleHandler
{
    public static ChangeResult Create(Draft draft, CrushRuleCreate command)
    {
        if (draft.Map.Crush.FindRule(command.Name) is not null)
        {
            return ChangeResult.Exists($"CRUSH rule '{command.Name}' already exists");
        }

        string? deviceClass = command.DeviceClass.Length > 0 ? command.DeviceClass : null;
        CrushEditor editor = new(draft.Map.Crush);
        if (command.Kind == PoolKind.Replicated)
        {
            editor.Rules.CreateReplicated(command.Name, command.Root, command.FailureDomain, deviceClass);
        }
        else
        {
            editor.Rules.CreateErasure(command.Name, command.Root, command.FailureDomain, deviceClass);
        }

        return CrushEditApplier.Apply(draft, editor, force: false, $"created CRUSH rule '{command.Name}'");
    }

    public static ChangeResult Remove(Draft draft, CrushRuleRemove command)
    {
        CrushRule? rule = draft.Map.Crush.FindRule(command.Name);
        if (rule is null)
        {
            return ChangeResult.NotFound(ErrorCode.CrushRuleNotFound, $"CRUSH rule '{command.Name}' does not exist");
        }

        Pool? poolWithRule = draft.Map.Pools.Values.FirstOrDefault(pool => pool.CrushRule == rule.Id);
        if (poolWithRule is not null)
        {
            return ChangeResult.Refused(
                ErrorCode.InUse,
                $"cannot remove CRUSH rule '{command.Name}': it is in use by pool '{poolWithRule.Name}'"
            );
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.Rules.Remove(command.Name);
        return CrushEditApplier.Apply(draft, editor, force: false, $"removed CRUSH rule '{command.Name}'");
    }

    public static ChangeResult Rename(Draft draft, CrushRuleRename command)
    {
        CrushEditor editor = new(draft.Map.Crush);
        editor.Rules.Rename(command.Name, command.NewName);

        string message = $"renamed CRUSH rule '{command.Name}' to '{command.NewName}'";
        return CrushEditApplier.Apply(draft, editor, force: false, message);
    }
}

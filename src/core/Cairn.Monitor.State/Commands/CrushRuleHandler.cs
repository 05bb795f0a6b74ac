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
        return CrushEditApplier.Apply(draft, force: false, $"created CRUSH rule '{command.Name}'", editor =>
            _ =
                command.Kind == PoolKind.Replicated
                    ? editor.Rules.CreateReplicated(command.Name, command.Root, command.FailureDomain, deviceClass)
                    : editor.Rules.CreateErasure(command.Name, command.Root, command.FailureDomain, deviceClass)
        );
    }

    public static ChangeResult Remove(Draft draft, CrushRuleRemove command)
    {
        if (draft.Map.Crush.FindRule(command.Name) is not { } rule)
        {
            return ChangeResult.NotFound(ErrorCode.CrushRuleNotFound, $"CRUSH rule '{command.Name}' does not exist");
        }

        return draft.Map.Pools.Values.FirstOrDefault(p => p.CrushRule == rule.Id) is { } user
            ? ChangeResult.Refused(
                ErrorCode.InUse,
                $"cannot remove CRUSH rule '{command.Name}': it is in use by pool '{user.Name}'"
            )
            : CrushEditApplier.Apply(draft, force: false, $"removed CRUSH rule '{command.Name}'", editor =>
                editor.Rules.Remove(command.Name)
            );
    }

    public static ChangeResult Rename(Draft draft, CrushRuleRename command) =>
        CrushEditApplier.Apply(
            draft,
            force: false,
            $"renamed CRUSH rule '{command.Name}' to '{command.NewName}'",
            editor => editor.Rules.Rename(command.Name, command.NewName)
        );
}

using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands for the rules by which pools choose their OSDs.</summary>
internal static class CrushRuleHandler
{
    public static ChangeResult Create(Draft draft, CrushRuleCreate command)
    {
        if (draft.Map.Crush.FindRule(command.Name) is not null)
        {
            return ChangeResult.Exists($"CRUSH rule '{command.Name}' exists");
        }

        string? deviceClass = command.DeviceClass.Length > 0 ? command.DeviceClass : null;
        return CrushEdit.Apply(
            draft,
            force: false,
            $"CRUSH rule '{command.Name}' created",
            editor => _ = command.Kind == PoolKind.Replicated
                ? editor.Rules.CreateReplicated(command.Name, command.Root, command.FailureDomain, deviceClass)
                : editor.Rules.CreateErasure(command.Name, command.Root, command.FailureDomain, deviceClass));
    }

    public static ChangeResult Remove(Draft draft, CrushRuleRemove command)
    {
        if (draft.Map.Crush.FindRule(command.Name) is not { } rule)
        {
            return ChangeResult.NotFound(ErrorCode.CrushRuleNotFound, $"there is no CRUSH rule '{command.Name}'");
        }

        return draft.Map.Pools.Values.FirstOrDefault(p => p.CrushRule == rule.Id) is { } user
            ? ChangeResult.Refused(ErrorCode.InUse, $"CRUSH rule '{command.Name}' is used by pool '{user.Name}'")
            : CrushEdit.Apply(draft, force: false, $"CRUSH rule '{command.Name}' removed", editor => editor.Rules.Remove(command.Name));
    }

    public static ChangeResult Rename(Draft draft, CrushRuleRename command) =>
        CrushEdit.Apply(draft, force: false, $"CRUSH rule '{command.Name}' is now '{command.NewName}'", editor => editor.Rules.Rename(
            command.Name, command.NewName));
}

using Cairn.Maps.Commands;
using static Cairn.Monitor.State.Records.CommandFormatter;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Records;

/// <summary>Formats the commands that edit the CRUSH hierarchy as text.</summary>
internal static class CrushCommandFormatter
{
    /// <returns>The formatted command, or null if it is not a CRUSH command.</returns>
    public static string? Format(Command command)
    {
        if (command.CrushSetMap is not null)
        {
            return $"osd setcrushmap{FormatForceFlag(command.CrushSetMap.Force)}";
        }

        string? subcommand = FormatSubcommand(command);
        return subcommand is null ? null : $"osd crush {subcommand}";
    }

    private static string? FormatSubcommand(Command command) =>
        command.ActionCase switch
        {
            Action.CrushAdd => FormatAdd(command.CrushAdd),
            Action.CrushCreateOrMove => FormatCreateOrMove(command.CrushCreateOrMove),
            Action.CrushMove => FormatMove(command.CrushMove),
            Action.CrushLink => FormatLink(command.CrushLink),
            Action.CrushRemove => FormatRemove(command.CrushRemove),
            Action.CrushReweight => FormatReweight(command.CrushReweight),
            Action.CrushReweightSubtree => FormatReweightSubtree(command.CrushReweightSubtree),
            Action.CrushReweightAll => $"reweight-all{FormatForceFlag(command.CrushReweightAll.Force)}",

            Action.CrushAddBucket => FormatAddBucket(command.CrushAddBucket),
            Action.CrushRenameBucket => FormatRenameBucket(command.CrushRenameBucket),
            Action.CrushSwapBuckets => FormatSwapBuckets(command.CrushSwapBuckets),

            Action.CrushSetDeviceClass => FormatSetClass(command.CrushSetDeviceClass),
            Action.CrushRemoveDeviceClass => FormatRemoveClass(command.CrushRemoveDeviceClass),
            Action.CrushRenameClass => FormatRenameClass(command.CrushRenameClass),

            Action.CrushSetTunables => FormatTunables(command.CrushSetTunables),

            Action.CrushRuleCreate => FormatRuleCreate(command.CrushRuleCreate),
            Action.CrushRuleRemove => $"rule rm {command.CrushRuleRemove.Name}",
            Action.CrushRuleRename => $"rule rename {command.CrushRuleRename.Name} {command.CrushRuleRename.NewName}",

            Action.CrushWeightSetCreate => $"weight-set create {command.CrushWeightSetCreate.Pool}".TrimEnd(),
            Action.CrushWeightSetRemove => FormatWeightSetRemove(command.CrushWeightSetRemove),
            Action.CrushWeightSetReweight => FormatWeightSetReweight(command.CrushWeightSetReweight),
            _ => null,
        };

    private static string FormatAdd(CrushAdd add)
    {
        string text = $"add osd.{add.Osd} {FormatNumber(add.Weight)} {FormatLocation(add.Location)} {add.DeviceClass}";
        return text.TrimEnd() + FormatForceFlag(add.Force);
    }

    private static string FormatCreateOrMove(CrushCreateOrMove move)
    {
        string location = FormatLocation(move.Location);
        return $"create-or-move osd.{move.Osd} {FormatNumber(move.Weight)} {location}{FormatForceFlag(move.Force)}";
    }

    private static string FormatMove(CrushMove move) =>
        $"move {move.Item} {FormatLocation(move.Location)}{FormatForceFlag(move.Force)}";

    private static string FormatLink(CrushLink link) =>
        $"link {link.Item} {FormatLocation(link.Location)}{FormatForceFlag(link.Force)}";

    private static string FormatRemove(CrushRemove remove) =>
        $"rm {remove.Item} {remove.Ancestor}".TrimEnd() + FormatForceFlag(remove.Force);

    private static string FormatReweight(CrushReweight reweight) =>
        $"reweight {reweight.Item} {FormatNumber(reweight.Weight)}{FormatForceFlag(reweight.Force)}";

    private static string FormatReweightSubtree(CrushReweightSubtree reweight) =>
        $"reweight-subtree {reweight.Bucket} {FormatNumber(reweight.Weight)}{FormatForceFlag(reweight.Force)}";

    private static string FormatAddBucket(CrushAddBucket add) =>
        $"add-bucket {add.Name} {add.Type} {FormatLocation(add.Location)}".TrimEnd();

    private static string FormatRenameBucket(CrushRenameBucket rename) =>
        $"rename-bucket {rename.Bucket} {rename.NewName}";

    private static string FormatSwapBuckets(CrushSwapBuckets swap) =>
        $"swap-bucket {swap.Source} {swap.Target}{FormatForceFlag(swap.Force)}";

    private static string FormatSetClass(CrushSetDeviceClass set) =>
        $"set-device-class {set.DeviceClass} {FormatList(set.Osds)}{FormatForceFlag(set.Force)}";

    private static string FormatRemoveClass(CrushRemoveDeviceClass remove) =>
        $"rm-device-class {FormatList(remove.Osds)}{FormatForceFlag(remove.Force)}";

    private static string FormatRenameClass(CrushRenameClass rename) =>
        $"class rename {rename.DeviceClass} {rename.NewName}";

    private static string FormatTunables(CrushSetTunables set)
    {
        string values = FormatList(set.Tunables.Select(static tunable => $"{tunable.Name}={tunable.Value}"));
        return $"tunables {set.Profile} {values}".TrimEnd() + FormatForceFlag(set.Force);
    }

    private static string FormatRuleCreate(CrushRuleCreate rule)
    {
        string kind = rule.Kind == PoolKind.Replicated ? "replicated" : "erasure";
        return $"rule create-{kind} {rule.Name} {rule.Root} {rule.FailureDomain} {rule.DeviceClass}".TrimEnd();
    }

    private static string FormatWeightSetRemove(CrushWeightSetRemove remove) =>
        $"weight-set rm {remove.Pool}".TrimEnd() + FormatForceFlag(remove.Force);

    private static string FormatWeightSetReweight(CrushWeightSetReweight reweight)
    {
        string weights = FormatList(reweight.Weights.Select(FormatNumber));
        return $"weight-set reweight {reweight.Pool} {reweight.Item} {weights}{FormatForceFlag(reweight.Force)}";
    }

    private static string FormatLocation(IEnumerable<CrushLocation> location) =>
        FormatList(location.Select(static level => $"{level.Type}={level.Name}"));
}

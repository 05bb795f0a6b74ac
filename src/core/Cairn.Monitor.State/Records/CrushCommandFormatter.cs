using Cairn.Maps.Commands;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Records;

/// <summary>Formats the commands that edit the CRUSH hierarchy as text.</summary>
internal static class CrushCommandFormatter
{
    private const string Prefix = "osd crush ";

    /// <returns>The formatted command, or null if it is not a CRUSH command.</returns>
    public static string? Format(Command command) =>
        command.ActionCase switch
        {
            Action.CrushSetMap => $"osd setcrushmap{CommandFormatter.FormatForceFlag(command.CrushSetMap.Force)}",
            Action.CrushAdd when command.CrushAdd is var c =>
                $"{Prefix}add osd.{c.Osd} {CommandFormatter.FormatNumber(c.Weight)} {FormatLocation(c.Location)} {c.DeviceClass}".TrimEnd()
                    + CommandFormatter.FormatForceFlag(c.Force),
            Action.CrushCreateOrMove when command.CrushCreateOrMove is var c =>
                $"{Prefix}create-or-move osd.{c.Osd} {CommandFormatter.FormatNumber(c.Weight)} "
                    + $"{FormatLocation(c.Location)}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushMove when command.CrushMove is var c =>
                $"{Prefix}move {c.Item} {FormatLocation(c.Location)}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushLink when command.CrushLink is var c =>
                $"{Prefix}link {c.Item} {FormatLocation(c.Location)}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushRemove when command.CrushRemove is var c => $"{Prefix}rm {c.Item} {c.Ancestor}".TrimEnd()
                + CommandFormatter.FormatForceFlag(c.Force),
            Action.CrushReweight when command.CrushReweight is var c =>
                $"{Prefix}reweight {c.Item} {CommandFormatter.FormatNumber(c.Weight)}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushReweightSubtree when command.CrushReweightSubtree is var c =>
                $"{Prefix}reweight-subtree {c.Bucket} {CommandFormatter.FormatNumber(c.Weight)}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushReweightAll =>
                $"{Prefix}reweight-all{CommandFormatter.FormatForceFlag(command.CrushReweightAll.Force)}",
            Action.CrushAddBucket when command.CrushAddBucket is var c =>
                $"{Prefix}add-bucket {c.Name} {c.Type} {FormatLocation(c.Location)}".TrimEnd(),
            Action.CrushRenameBucket =>
                $"{Prefix}rename-bucket {command.CrushRenameBucket.Bucket} {command.CrushRenameBucket.NewName}",
            Action.CrushSwapBuckets when command.CrushSwapBuckets is var c =>
                $"{Prefix}swap-bucket {c.Source} {c.Target}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushSetDeviceClass when command.CrushSetDeviceClass is var c =>
                $"{Prefix}set-device-class {c.DeviceClass} {CommandFormatter.FormatList(c.Osds)}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushRemoveDeviceClass when command.CrushRemoveDeviceClass is var c =>
                $"{Prefix}rm-device-class {CommandFormatter.FormatList(c.Osds)}{CommandFormatter.FormatForceFlag(c.Force)}",
            Action.CrushRenameClass =>
                $"{Prefix}class rename {command.CrushRenameClass.DeviceClass} {command.CrushRenameClass.NewName}",
            Action.CrushSetTunables when command.CrushSetTunables is var c =>
                $"{Prefix}tunables {c.Profile} {CommandFormatter.FormatList(c.Tunables.Select(static t => $"{t.Name}={t.Value}"))}".TrimEnd()
                    + CommandFormatter.FormatForceFlag(c.Force),
            Action.CrushRuleCreate when command.CrushRuleCreate is var c => (
                $"{Prefix}rule create-{(c.Kind == PoolKind.Replicated ? "replicated" : "erasure")} {c.Name} {c.Root} {c.FailureDomain} "
                + $"{c.DeviceClass}"
            ).TrimEnd(),
            Action.CrushRuleRemove => $"{Prefix}rule rm {command.CrushRuleRemove.Name}",
            Action.CrushRuleRename =>
                $"{Prefix}rule rename {command.CrushRuleRename.Name} {command.CrushRuleRename.NewName}",
            Action.CrushWeightSetCreate => $"{Prefix}weight-set create {command.CrushWeightSetCreate.Pool}".TrimEnd(),
            Action.CrushWeightSetRemove when command.CrushWeightSetRemove is var c =>
                $"{Prefix}weight-set rm {c.Pool}".TrimEnd() + CommandFormatter.FormatForceFlag(c.Force),
            Action.CrushWeightSetReweight when command.CrushWeightSetReweight is var c =>
                $"{Prefix}weight-set reweight {c.Pool} {c.Item} {CommandFormatter.FormatList(c.Weights.Select(CommandFormatter.FormatNumber))}"
                    + CommandFormatter.FormatForceFlag(c.Force),
            _ => null,
        };

    private static string FormatLocation(IEnumerable<CrushLocation> location) =>
        CommandFormatter.FormatList(location.Select(static l => $"{l.Type}={l.Name}"));
}

using Cairn.Maps.Commands;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Records;

/// <summary>Formats the commands that edit the CRUSH hierarchy as text.</summary>
internal static class CrushCommandWords
{
    private const string Prefix = "osd crush ";

    /// <returns>Null: it is none of these.</returns>
    public static string? Of(Command command) => command.ActionCase switch
    {
        Action.CrushSetMap => $"osd setcrushmap{CommandWords.Force(command.CrushSetMap.Force)}",
        Action.CrushAdd when command.CrushAdd is var c =>
            $"{Prefix}add osd.{c.Osd} {CommandWords.Text(c.Weight)} {Place(c.Location)} {c.DeviceClass}".TrimEnd()
            + CommandWords.Force(c.Force),
        Action.CrushCreateOrMove when command.CrushCreateOrMove is var c =>
            $"{Prefix}create-or-move osd.{c.Osd} {CommandWords.Text(c.Weight)} {Place(c.Location)}{CommandWords.Force(c.Force)}",
        Action.CrushMove when command.CrushMove is var c => $"{Prefix}move {c.Item} {Place(c.Location)}{CommandWords.Force(c.Force)}",
        Action.CrushLink when command.CrushLink is var c => $"{Prefix}link {c.Item} {Place(c.Location)}{CommandWords.Force(c.Force)}",
        Action.CrushRemove when command.CrushRemove is var c => $"{Prefix}rm {c.Item} {c.Ancestor}".TrimEnd() + CommandWords.Force(c.Force),
        Action.CrushReweight when command.CrushReweight is var c =>
            $"{Prefix}reweight {c.Item} {CommandWords.Text(c.Weight)}{CommandWords.Force(c.Force)}",
        Action.CrushReweightSubtree when command.CrushReweightSubtree is var c =>
            $"{Prefix}reweight-subtree {c.Bucket} {CommandWords.Text(c.Weight)}{CommandWords.Force(c.Force)}",
        Action.CrushReweightAll => $"{Prefix}reweight-all{CommandWords.Force(command.CrushReweightAll.Force)}",
        Action.CrushAddBucket when command.CrushAddBucket is var c => $"{Prefix}add-bucket {c.Name} {c.Type} {Place(c.Location)}".TrimEnd(),
        Action.CrushRenameBucket => $"{Prefix}rename-bucket {command.CrushRenameBucket.Bucket} {command.CrushRenameBucket.NewName}",
        Action.CrushSwapBuckets when command.CrushSwapBuckets is var c =>
            $"{Prefix}swap-bucket {c.Source} {c.Target}{CommandWords.Force(c.Force)}",
        Action.CrushSetDeviceClass when command.CrushSetDeviceClass is var c =>
            $"{Prefix}set-device-class {c.DeviceClass} {CommandWords.Few(c.Osds)}{CommandWords.Force(c.Force)}",
        Action.CrushRemoveDeviceClass when command.CrushRemoveDeviceClass is var c =>
            $"{Prefix}rm-device-class {CommandWords.Few(c.Osds)}{CommandWords.Force(c.Force)}",
        Action.CrushRenameClass => $"{Prefix}class rename {command.CrushRenameClass.DeviceClass} {command.CrushRenameClass.NewName}",
        Action.CrushSetTunables when command.CrushSetTunables is var c =>
            $"{Prefix}tunables {c.Profile} {CommandWords.Few(c.Tunables.Select(static t => $"{t.Name}={t.Value}"))}".TrimEnd()
            + CommandWords.Force(c.Force),
        Action.CrushRuleCreate when command.CrushRuleCreate is var c =>
            $"{Prefix}rule create {c.Name} {c.Root} {c.FailureDomain} {c.DeviceClass}".TrimEnd(),
        Action.CrushRuleRemove => $"{Prefix}rule rm {command.CrushRuleRemove.Name}",
        Action.CrushRuleRename => $"{Prefix}rule rename {command.CrushRuleRename.Name} {command.CrushRuleRename.NewName}",
        Action.CrushWeightSetCreate => $"{Prefix}weight-set create {command.CrushWeightSetCreate.Pool}".TrimEnd(),
        Action.CrushWeightSetRemove when command.CrushWeightSetRemove is var c =>
            $"{Prefix}weight-set rm {c.Pool}".TrimEnd() + CommandWords.Force(c.Force),
        Action.CrushWeightSetReweight when command.CrushWeightSetReweight is var c =>
            $"{Prefix}weight-set reweight {c.Pool} {c.Item} {CommandWords.Few(c.Weights.Select(CommandWords.Text))}"
            + CommandWords.Force(c.Force),
        _ => null,
    };

    private static string Place(IEnumerable<CrushLocation> location) => CommandWords.Few(location.Select(static l => $"{l.Type}={l.Name}"));
}

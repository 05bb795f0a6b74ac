using Cairn.Maps.Commands;
using static Cairn.Monitor.State.Records.CommandFormatter;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Records;

/// <summary>Formats the commands for OSDs, their operations, PG mappings and the settings of the OSD map.</summary>
internal static class OsdCommandFormatter
{
    /// <returns>The formatted command, or null if it is not one of these commands.</returns>
    public static string? Format(Command command) =>
        command.ActionCase switch
        {
            Action.OsdCreate => FormatCreate(command.OsdCreate),
            Action.OsdDestroy => $"osd destroy {command.OsdDestroy.Osd}{FormatConfirmFlag(command.OsdDestroy.Confirm)}",
            Action.OsdRemove => $"osd rm {command.OsdRemove.Osd}{FormatConfirmFlag(command.OsdRemove.Confirm)}",
            Action.OsdLost => $"osd lost {command.OsdLost.Osd}{FormatConfirmFlag(command.OsdLost.Confirm)}",
            Action.OsdIn => $"osd in {FormatList(command.OsdIn.Osds)}{FormatForceFlag(command.OsdIn.Force)}",
            Action.OsdOut => $"osd out {FormatList(command.OsdOut.Osds)}{FormatForceFlag(command.OsdOut.Force)}",
            Action.OsdDown => $"osd down {FormatList(command.OsdDown.Osds)}{FormatForceFlag(command.OsdDown.Force)}",
            Action.OsdReweight => FormatReweight(command.OsdReweight),
            Action.OsdPrimaryAffinity => FormatPrimaryAffinity(command.OsdPrimaryAffinity),
            Action.OsdMaintenance => FormatMaintenance(command.OsdMaintenance),

            Action.Operation => FormatOperationCommand(command.Operation),
            Action.OperationStart => FormatOperationStart(command.OperationStart),
            Action.OperationCancel => FormatOperationCancel(command.OperationCancel),

            Action.PgTempSet => $"osd pg-temp {command.PgTempSet.Pg} {FormatList(command.PgTempSet.Acting)}",
            Action.PrimaryTempSet => $"osd primary-temp {command.PrimaryTempSet.Pg} {command.PrimaryTempSet.Primary}",
            Action.UpmapSet => $"osd pg-upmap {command.UpmapSet.Pg} {FormatList(command.UpmapSet.Osds)}",
            Action.UpmapRemove => $"osd rm-pg-upmap {command.UpmapRemove.Pg}",
            Action.UpmapItemsSet => FormatUpmapItems(command.UpmapItemsSet),
            Action.UpmapItemsRemove => $"osd rm-pg-upmap-items {command.UpmapItemsRemove.Pg}",
            Action.UpmapPlan => FormatUpmapPlan(command.UpmapPlan),

            Action.ChangeFlags => FormatFlags(command.ChangeFlags),
            Action.SetFullRatios => FormatRatios(command.SetFullRatios),
            Action.BlocklistAdd => FormatBlocklistAdd(command.BlocklistAdd),
            Action.BlocklistRemove => $"osd blocklist rm {command.BlocklistRemove.Entity}",
            _ => null,
        };

    private static string FormatCreate(OsdCreate create) => create.HasId ? $"osd new --osd-id {create.Id}" : "osd new";

    private static string FormatReweight(OsdReweight reweight) =>
        $"osd reweight {reweight.Osd} {FormatNumber(reweight.Weight)}{FormatForceFlag(reweight.Force)}";

    private static string FormatPrimaryAffinity(OsdPrimaryAffinity set) =>
        $"osd primary-affinity {set.Osd} {FormatNumber(set.Affinity)}";

    private static string FormatMaintenance(OsdMaintenance command)
    {
        string action;
        if (command.Maintenance)
        {
            action = command.Release ? "host maintenance exit" : "host maintenance enter";
        }
        else
        {
            action = command.Release ? "osd unset-group noout" : "osd set-group noout";
        }

        string target = command.DisplayName.Length > 0 ? command.DisplayName : FormatList(command.Osds);
        return $"{action} {target}{FormatForceFlag(command.Force)}";
    }

    private static string FormatOperationStart(OperationStart start)
    {
        if (start.Kind == OperationKind.RemoveHost)
        {
            return $"host rm {start.Host}";
        }

        string verb = start.Kind.ToString().ToLowerInvariant();
        string osds = FormatList(start.Osds.Select(static id => $"osd.{id}"));
        string now = start.SkipDrain ? " --now" : "";
        return $"osd {verb} {osds}{now}{FormatForceFlag(start.Force)}";
    }

    private static string FormatOperationCancel(OperationCancel cancel) =>
        $"operation cancel {cancel.Id}{FormatForceFlag(cancel.Force)}";

    /// <summary>The commands of runners are too frequent to be logged.</summary>
    private static string FormatOperationCommand(OperationCommand command) =>
        command.ActionCase switch
        {
            OperationCommand.ActionOneofCase.Cancel => $"operation cancel {command.Cancel}",
            OperationCommand.ActionOneofCase.Resume => $"operation resume {command.Resume}",
            _ => "",
        };

    /// <summary>A plan for one PG can come from the balancer or from <c>pg move</c>, so its effect is shown.</summary>
    private static string FormatUpmapPlan(UpmapPlan plan)
    {
        if (plan.Changes.Count != 1)
        {
            return $"osd balance --apply ({plan.Changes.Count} PG(s))";
        }

        UpmapItemsSet change = plan.Changes[0];
        return change.Items.Count == 0 ? $"osd rm-pg-upmap-items {change.Pg}" : FormatUpmapItems(change);
    }

    private static string FormatUpmapItems(UpmapItemsSet set)
    {
        IEnumerable<string> pairs = set.Items.Select(static item => $"{item.From}>{item.To}");
        return $"osd pg-upmap-items {set.Pg} {FormatList(pairs)}";
    }

    private static string FormatFlags(ChangeFlags flags)
    {
        List<string> commands = [];
        if (flags.Set.Count > 0)
        {
            commands.Add($"osd set {FormatList(flags.Set)}");
        }

        if (flags.Unset.Count > 0)
        {
            commands.Add($"osd unset {FormatList(flags.Unset)}");
        }

        return string.Join(", ", commands);
    }

    private static string FormatRatios(SetFullRatios ratios)
    {
        string nearfull = ratios.HasNearfull ? $" --nearfull {FormatNumber(ratios.Nearfull)}" : "";
        string backfillfull = ratios.HasBackfillfull ? $" --backfillfull {FormatNumber(ratios.Backfillfull)}" : "";
        string full = ratios.HasFull ? $" --full {FormatNumber(ratios.Full)}" : "";
        return $"osd set-ratios{nearfull}{backfillfull}{full}";
    }

    private static string FormatBlocklistAdd(BlocklistAdd add) =>
        $"osd blocklist add {add.Entity}{FormatDuration(add.DurationMs)}{FormatConfirmFlag(add.Confirm)}";
}

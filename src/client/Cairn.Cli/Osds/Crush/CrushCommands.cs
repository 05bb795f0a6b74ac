using System.CommandLine;

namespace Cairn.Cli.Osds.Crush;

/// <summary>
/// `cairn osd crush`: manages the locations of OSDs and the rules by which pools select them. The syntax is that of `ceph osd crush`.
/// </summary>
internal static class CrushCommands
{
    public static Command Create() => new("crush", "Manage the CRUSH hierarchy, device classes, rules and tunables.")
    {
        CrushItemCommands.CreateAddCommand(),
        CrushItemCommands.CreateAddOrMoveCommand(),
        CrushItemCommands.CreateMoveCommand(),
        CrushItemCommands.CreateLinkCommand(),
        CrushItemCommands.CreateRemoveCommand(),
        CrushItemCommands.CreateAddBucketCommand(),
        CrushItemCommands.CreateRenameBucketCommand(),
        CrushItemCommands.CreateSwapBucketCommand(),
        CrushWeightCommands.CreateReweightCommand(),
        CrushWeightCommands.CreateReweightSubtreeCommand(),
        CrushWeightCommands.CreateReweightAllCommand(),
        CrushWeightSetCommands.Create(),
        CrushClassCommands.CreateSetCommand(),
        CrushClassCommands.CreateRemoveCommand(),
        CrushClassCommands.CreateClassCommand(),
        CrushRuleCommands.Create(),
        CrushTunableCommands.CreateSetProfileCommand(),
        CrushTunableCommands.CreateSetCommand(),
        CrushTunableCommands.CreateShowCommand(),
        CrushShowCommands.CreateTreeCommand(),
    };
}

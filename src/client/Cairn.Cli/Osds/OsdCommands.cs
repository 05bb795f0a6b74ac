using System.CommandLine;
using Cairn.Cli.Balancing;
using Cairn.Cli.Osds.Crush;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd`.</summary>
internal static class OsdCommands
{
    public static Command Create() => new("osd", "Manage OSDs and the CRUSH hierarchy.")
    {
        OsdTreeCommand.Create(),
        OsdDfCommand.Create(),
        OsdPerfCommand.Create(),
        OsdDumpCommands.CreateStatCommand(),
        OsdDumpCommands.CreateDumpCommand(),
        OsdMapCommand.Create(),
        OsdOpsCommand.Create(),
        SafetyCommands.CreateOsdOkToStopCommand(),
        SafetyCommands.CreateOsdSafeToDestroyCommand(),
        OsdMarkCommands.CreateMarkOutCommand(),
        OsdMarkCommands.CreateMarkInCommand(),
        OsdMarkCommands.CreateMarkDownCommand(),
        OsdMarkCommands.CreateReweightCommand(),
        OsdMarkCommands.CreateSetPrimaryAffinityCommand(),
        OsdMarkCommands.CreateMarkLostCommand(),
        OsdLifecycleCommands.CreateNewOsdCommand(),
        OsdDrainCommand.Create(),
        OsdRetireCommands.CreateReplaceCommand(),
        OsdRetireCommands.CreateRetireCommand(),
        OsdLifecycleCommands.CreateDestroyCommand(),
        OsdLifecycleCommands.CreateRemoveCommand(),
        OsdFlagCommands.CreateSetCommand(),
        OsdFlagCommands.CreateUnsetCommand(),
        OsdFlagCommands.CreateSetGroupCommand(),
        OsdFlagCommands.CreateUnsetGroupCommand(),
        OsdFlagCommands.CreateSetRatiosCommand(),
        OsdBlocklistCommands.Create(),
        CrushCommands.Create(),
        CrushMapCommands.CreateGetCommand(),
        CrushMapCommands.CreateSetCommand(),
        BalanceCommand.Create(),
    };
}

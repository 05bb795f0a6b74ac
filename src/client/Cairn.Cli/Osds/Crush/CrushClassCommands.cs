using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Commands;
using static Cairn.Cli.Osds.Crush.CrushArguments;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>Commands that manage device classes.</summary>
internal static class CrushClassCommands
{
    private static readonly Argument<string> ClassName = CreateArgument("class", "Device class, such as hdd, ssd or nvme.");

    public static Command CreateSetCommand() =>
        new Command("set-device-class", "Set the device class of OSDs. To change an OSD's existing class, run 'rm-device-class' first.")
    {
        ClassName, CrushArguments.Osds, Force,
    }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
        new Change
        {
            CrushSetDeviceClass = new CrushSetDeviceClass
            {
                DeviceClass = cli.Get(ClassName),
                Osds = { cli.Get(CrushArguments.Osds).Select(o => o.Value) },
                Force = cli.Get(Force),
            },
        },
        ct));

    public static Command CreateRemoveCommand() => new Command("rm-device-class", "Remove the device class from OSDs.")
    {
        CrushArguments.Osds, Force,
    }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
        new Change
        {
            CrushRemoveDeviceClass =
                new CrushRemoveDeviceClass { Osds = { cli.Get(CrushArguments.Osds).Select(o => o.Value) }, Force = cli.Get(Force) },
        }, ct));

    public static Command CreateClassCommand() => new("class", "Manage device classes.") { CreateListCommand(), CreateRenameCommand() };

    private static Command CreateListCommand() => new Command("ls", "List device classes.").WithAction(async (cli, ct) =>
    {
        OsdMap map = await cli.Monitors.GetMapAsync(ct);
        IReadOnlyList<string> names = [.. map.Crush.Classes.Values];
        cli.Show(names, output => CrushShowCommands.WriteLines(output, names));
    });

    private static Command CreateRenameCommand()
    {
        Argument<string> name = CreateArgument("new-name", "New name of the device class.");
        return new Command("rename", "Rename a device class, and update the OSDs and rules that use it.") { ClassName, name }.WithAction(
            (cli, ct) =>
            cli.ExecuteCommandAsync(
                new Change { CrushRenameClass = new CrushRenameClass { DeviceClass = cli.Get(ClassName), NewName = cli.Get(name) } }, ct));
    }
}

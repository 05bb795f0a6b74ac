using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Crush;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using static Cairn.Cli.Osds.Crush.CrushArguments;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>`cairn osd getcrushmap` and `cairn osd setcrushmap`: export and import the entire CRUSH map.</summary>
internal static class CrushMapCommands
{
    public static Command CreateGetCommand()
    {
        Option<string> file = new("-o", "--output") { Description = "Output file. Default: standard output.", HelpName = "FILE" };
        Option<bool> binary = new("--binary") { Description = "Write Ceph's binary format, which 'crushtool -d' reads, instead of text." };
        return new Command("getcrushmap", "Export the cluster's CRUSH map in the text format that 'setcrushmap' and 'crushtool -c' read.")
        {
            file, binary,
        }.WithAction(async (cli, ct) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(ct);
            await CrushMapFile.WriteAsync(cli, map.Crush, cli.Get(file), cli.Get(binary), ct);
        });
    }

    public static Command CreateSetCommand()
    {
        Argument<string> file = CreateArgument("map", "CRUSH map file, text or compiled, or - for standard input.");
        return new Command("setcrushmap", "Replace the cluster's CRUSH map.") { file, Force }.WithAction(
            (cli, ct) => cli.ApplyPlacementChangeAsync(
            new Change { CrushSetMap = new CrushSetMap { Text = CrushText.Write(CrushMapFile.Read(cli.Get(file))),
                Force = cli.Get(Force) } },
            ct));
    }
}

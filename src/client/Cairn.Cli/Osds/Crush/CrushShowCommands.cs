using Cairn.Cli.Cluster;
using Cairn.Cli.Crush;
using Cairn.Cli.Shell;
using Command = System.CommandLine.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>Commands that display the cluster's CRUSH hierarchy.</summary>
internal static class CrushShowCommands
{
    public static Command CreateTreeCommand() =>
        new Command("tree", "Show the CRUSH hierarchy. Use 'cairn osd tree' to include OSD state.").WithAction(async (cli, ct) =>
            CrushTreeView.Show(cli, (await cli.Monitors.GetMapAsync(ct)).Crush));

    public static void WriteLines(TextWriter output, IEnumerable<string> lines)
    {
        foreach (string line in lines)
        {
            output.WriteLine(line);
        }
    }
}

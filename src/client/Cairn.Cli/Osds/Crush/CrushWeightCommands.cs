using Cairn.Cli.Shell;
using Cairn.Maps.Commands;
using static Cairn.Cli.Osds.Crush.CrushArguments;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>
/// Commands that set CRUSH weights, which determine how much data an OSD should store. The override weight is set by `cairn osd reweight`.
/// </summary>
internal static class CrushWeightCommands
{
    public static Command CreateReweightCommand() =>
        new Command("reweight", "Set the CRUSH weight of an item and update the weights of its ancestors.")
    {
        Item, Weight, Force,
    }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(
            new Change { CrushReweight = new CrushReweight { Item = cli.Get(Item), Weight = cli.Get(Weight), Force = cli.Get(Force) } },
            ct));

    public static Command CreateReweightSubtreeCommand() =>
        new Command("reweight-subtree", "Set the CRUSH weight of every OSD below a bucket.")
        {
            Bucket, Weight, Force,
        }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
            new Change
            {
                CrushReweightSubtree =
                    new CrushReweightSubtree { Bucket = cli.Get(Bucket), Weight = cli.Get(Weight), Force = cli.Get(Force) },
            }, ct));

    public static Command CreateReweightAllCommand() =>
        new Command("reweight-all", "Recalculate the weight of every bucket as the sum of its items' weights.")
    {
        Force,
    }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(new Change { CrushReweightAll = new CrushReweightAll { Force = cli.Get(Force) } }, ct));
}

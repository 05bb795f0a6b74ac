using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Commands;
using static Cairn.Cli.Osds.Crush.CrushArguments;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>
/// `cairn osd crush weight-set`: manages alternative weights that placement uses instead of the hierarchy's. The command names match
/// Ceph's.
/// </summary>
internal static class CrushWeightSetCommands
{
    private static readonly Argument<string> Pool = CreateArgument("pool", "Pool name.");

    public static Command Create() => new(
        "weight-set",
        "Manage weight sets, which override CRUSH weights. A pool without its own weight set uses the compat weight set, if one exists.")
    {
        CreateListCommand(), CreateDumpCommand(), CreateNewWeightSetCommand(), CreateNewCompatWeightSetCommand(), CreateReweightCommand(),
        CreateReweightCompatCommand(), CreateRemoveCommand(), CreateRemoveCompatCommand(),
    };

    private static Command CreateListCommand() => new Command("ls", "List weight sets by pool.").WithAction(async (cli, ct) =>
    {
        OsdMap map = await cli.Monitors.GetMapAsync(ct);
        IReadOnlyList<string> names = [.. map.Crush.ChooseArgs.Keys.Select(id => WeightSetView.GetName(map, id))];
        cli.Show(names, output => CrushShowCommands.WriteLines(output, names));
    });

    private static Command CreateDumpCommand() =>
        new Command("dump", "Show the weight sets alongside the CRUSH weights.").WithAction(async (cli, ct) =>
        {
            IReadOnlyList<WeightSetView> sets = WeightSetView.From(await cli.Monitors.GetMapAsync(ct));
            cli.Show(sets, output =>
            {
                foreach (WeightSetView set in sets)
                {
                    set.Write(output);
                }
            });
        });

    private static Command CreateNewWeightSetCommand()
    {
        Argument<string> mode = CreateArgument(
            "mode", "Weight set mode: flat (one weight per item) or positional (one weight per item and replica position).");
        mode.AcceptOnlyFromAmong("flat", "positional");
        return new Command("create", "Create a weight set for a pool, initialized from the CRUSH weights.")
        {
            Pool, mode,
        }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
            new Change
            {
                CrushWeightSetCreate = new CrushWeightSetCreate { Pool = cli.Get(Pool), Positional = cli.Get(mode) == "positional" },
            }, ct));
    }

    private static Command CreateNewCompatWeightSetCommand() =>
        new Command("create-compat",
            "Create the compat weight set, which applies to all pools that have no weight set of their own.").WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(new Change { CrushWeightSetCreate = new CrushWeightSetCreate() }, ct));

    private static Command CreateReweightCommand()
    {
        Argument<double[]> weights = ArgumentFactory.CreateDecimalListArgument(
            "weight", "New weight. For a positional set, give one weight per replica position.");
        return new Command("reweight", "Set the weight of an item in a pool's weight set and update its ancestors.")
        {
            Pool, Item, weights, Force,
        }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
            new Change
            {
                CrushWeightSetReweight = new CrushWeightSetReweight
                {
                    Pool = cli.Get(Pool),
                    Item = cli.Get(Item),
                    Weights = { cli.Get(weights) },
                    Force = cli.Get(Force),
                },
            },
            ct));
    }

    private static Command CreateReweightCompatCommand() =>
        new Command("reweight-compat", "Set the weight of an item in the compat weight set and update its ancestors.")
        {
            Item, Weight, Force,
        }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
            new Change
            {
                CrushWeightSetReweight =
                    new CrushWeightSetReweight { Item = cli.Get(Item), Weights = { cli.Get(Weight) }, Force = cli.Get(Force) },
            }, ct));

    private static Command CreateRemoveCommand() => new Command("rm", "Remove a pool's weight set.") { Pool, Force }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(
            new Change { CrushWeightSetRemove = new CrushWeightSetRemove { Pool = cli.Get(Pool), Force = cli.Get(Force) } }, ct));

    private static Command CreateRemoveCompatCommand() =>
        new Command("rm-compat", "Remove the compat weight set.") { Force }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(new Change { CrushWeightSetRemove = new CrushWeightSetRemove { Force = cli.Get(Force) } }, ct));
}

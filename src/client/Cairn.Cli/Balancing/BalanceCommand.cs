using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Monitor.State.Balancing;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Balancing;

/// <summary>`cairn osd balance`: computes a balancer plan for the latest map, and shows it or applies it immediately.</summary>
internal static class BalanceCommand
{
    private static readonly Option<bool> Apply = new("--apply")
        { Description = "Apply the plan. Without this option, nothing is changed." };
    private static readonly Option<string[]> Pools =
        new("--pool", "-p") { Description = "Balance only this pool. Can be repeated.", HelpName = "NAME", DefaultValueFactory = _ => [] };
    private static readonly Option<int> MaxMoves = ArgumentFactory.CreateIntOption(
        "--max-moves", "Maximum number of replicas to move.", 100, n => n >= 1, "at least 1");
    private static readonly Option<double> Deviation = ArgumentFactory.CreateDecimalParameter(
        "--max-deviation", "Number of PGs by which an OSD may deviate from its target PG count for a pool. Default: 1.", 1);

    public static Command Create() =>
        new Command("balance", "Balance PGs across OSDs with upmap entries. This is a dry run unless --apply is given.")
        {
            Apply, Pools, MaxMoves, Deviation,
        }.WithAction(async (cli, ct) =>
        {
            if (!(cli.Get(Deviation) >= 1))
            {
                throw new CliException(ErrorCode.Usage, "--max-deviation must be at least 1");
            }

            OsdMap map = await cli.Monitors.GetMapAsync(ct);
            long[] pools = cli.Get(Pools) is { Length: > 0 } names ? [.. names.Select(n => map.RequirePool(n).Id)] : [.. map.Pools.Keys];
            BalancerPlan plan = UpmapBalancer.ComputePlan(map, pools, cli.Get(MaxMoves), cli.Get(Deviation));
            bool apply = cli.Get(Apply) && !plan.IsEmpty;
            if (apply)
            {
                await cli.Monitors.ExecuteCommandAsync(new Change { UpmapPlan = plan.ToCommand(map) }, ct);
            }

            BalancePlanView view = BalancePlanView.From(map, plan, apply);
            cli.Show(view, output => view.Write(output));
        });
}

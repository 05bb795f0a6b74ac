using Cairn.Admin.Crush;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn balancer` and `cairn osd balance`.</summary>
internal static class BalancerCommands
{
    public static Command Balance =>
        Define(
            "balance",
            "Balance PGs across OSDs with upmap entries. This is a dry run unless --apply is given.",
            Flag("--apply", "Apply the plan. Without this option, nothing is changed."),
            Texts("--pool -p NAME", "Balance only this pool. Can be repeated."),
            Integer("--max-moves", "Maximum number of replicas to move.", defaultValue: 100, min: 1),
            MaxDeviation,
            BalanceAsync
        );

    private static Parameter<double> MaxDeviation =>
        Value(
                "--max-deviation",
                "Number of PGs by which an OSD may deviate from its target PG count for a pool. Default: 1.",
                ParseDecimal
            )
            .Default(1);

    public static Command Create() =>
        Group(
            "balancer",
            "Manage the automatic balancer. To balance manually, use 'cairn osd balance'.",
            DefineStatus(),
            DefineOn(),
            DefineOff(),
            DefineMode()
        );

    private static Command DefineStatus() =>
        Define("status", "Show the balancer mode and how evenly PGs are distributed.", cli =>
            cli.ShowAsync(cli.Admin.Balancer.GetStatusAsync(cli.Token), FormatStatus)
        );

    private static Command DefineOn() =>
        Define("on", "Enable automatic balancing.", cli => SetAsync(cli, isEnabled: true));

    private static Command DefineOff() =>
        Define("off", "Disable automatic balancing. Existing upmap entries are kept.", cli =>
            SetAsync(cli, isEnabled: false)
        );

    private static Command DefineMode() =>
        Define(
            "mode",
            "Set the balancer mode.",
            Text("mode", "Balancer mode: upmap or off.").OneOf("upmap", "off"),
            (cli, mode) => SetAsync(cli, isEnabled: mode == "upmap")
        );

    private static Task SetAsync(Invocation cli, bool isEnabled) =>
        cli.ShowAsync(cli.Admin.Balancer.SetEnabledAsync(isEnabled, cli.Token));

    private static async Task BalanceAsync(
        Invocation cli,
        bool apply,
        string[] pools,
        int maxMoves,
        double maxDeviation
    )
    {
        BalanceResult plan = await cli.Admin.Balancer.BalanceAsync(pools, apply, maxMoves, maxDeviation, cli.Token);
        await cli.Show(plan, FormatPlan);
    }

    private static IEnumerable<string> FormatStatus(BalancerStatus status) =>
        [
            $"mode                        {status.Mode}",
            $"target_max_misplaced_ratio  {status.TargetMaxMisplacedRatio}",
            $"maximum deviation           {status.Deviation:0.0} PGs",
            $"pending replica moves       {status.MovesLeft}",
            $"PGs with upmap entries      {status.UpmapItems}",
        ];

    private static IEnumerable<string> FormatPlan(BalanceResult plan)
    {
        string deviation =
            $"maximum deviation from target: {plan.DeviationBefore:0.0} PGs before, {plan.DeviationAfter:0.0} after";
        if (plan.Pgs.Count == 0)
        {
            return [deviation, "nothing to do"];
        }

        double movedPercent = 100.0 * plan.Moves / Math.Max(1, plan.Replicas);
        return
        [
            deviation,
            $"{plan.Moves} of {plan.Replicas} replicas to move ({movedPercent:0.0}%)",
            .. TextTable.Format("PG|OLD UPMAP|NEW UPMAP", plan.Pgs, static pg => [pg.Pg, pg.Before, pg.After]),
            plan.Applied ? "applied" : "dry run; use --apply to apply this plan",
        ];
    }
}

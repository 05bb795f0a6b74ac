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
            Integer("--max-moves", "Maximum number of replicas to move.", 100, 1),
            Value(
                    "--max-deviation",
                    "Number of PGs by which an OSD may deviate from its target PG count for a pool. Default: 1.",
                    ParseDecimal
                )
                .Default(1),
            (cli, apply, pools, moves, deviation) =>
                cli.ShowAsync(cli.Admin.Balancer.BalanceAsync(pools, apply, moves, deviation, cli.Token), Format)
        );

    public static Command Create() =>
        Group(
            "balancer",
            "Manage the automatic balancer. To balance manually, use 'cairn osd balance'.",
            Define("status", "Show the balancer mode and how evenly PGs are distributed.", cli =>
                cli.ShowAsync(cli.Admin.Balancer.GetStatusAsync(cli.Token), static s =>
                    [
                        $"mode                        {s.Mode}",
                        $"target_max_misplaced_ratio  {s.TargetMaxMisplacedRatio}",
                        $"maximum deviation           {s.Deviation:0.0} PGs",
                        $"pending replica moves       {s.MovesLeft}",
                        $"PGs with upmap entries      {s.UpmapItems}",
                    ]
                )
            ),
            Define("on", "Enable automatic balancing.", cli => SetAsync(cli, true)),
            Define("off", "Disable automatic balancing. Existing upmap entries are kept.", cli => SetAsync(cli, false)),
            Define(
                "mode",
                "Set the balancer mode.",
                Text("mode", "Balancer mode: upmap or off.").OneOf("upmap", "off"),
                (cli, mode) => SetAsync(cli, mode == "upmap")
            )
        );

    private static Task SetAsync(Invocation cli, bool isEnabled) =>
        cli.ShowAsync(cli.Admin.Balancer.SetEnabledAsync(isEnabled, cli.Token));

    private static IEnumerable<string> Format(BalanceResult plan) =>
        [
            $"maximum deviation from target: {plan.DeviationBefore:0.0} PGs before, {plan.DeviationAfter:0.0} after",
            .. plan.Pgs.Count == 0
                ? ["nothing to do"]
                : TextTable
                    .Format("PG|OLD UPMAP|NEW UPMAP", plan.Pgs, static p => [p.Pg, p.Before, p.After])
                    .Prepend(
                        $"{plan.Moves} of {plan.Replicas} replicas to move ({100.0 * plan.Moves / Math.Max(1, plan.Replicas):0.0}%)"
                    )
                    .Append(plan.Applied ? "applied" : "dry run; use --apply to apply this plan"),
        ];
}

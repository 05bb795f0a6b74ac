using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Mapping;
using Cairn.Crush.Tools;

namespace Cairn.Cli.Crush;

/// <summary>`cairn crush compare`: estimates how much data a map change would move and how long that would take.</summary>
internal static class CrushCompareCommand
{
    private static readonly Argument<string> Before = new("before") { Description = "File that contains the current CRUSH map." };
    private static readonly Argument<string> After = new("after") { Description = "File that contains the proposed CRUSH map." };
    private static readonly Option<int> Rule = new("--rule")
        { Description = "ID of the rule, which must exist in both maps. Default: 0.", HelpName = "ID" };
    private static readonly Option<int> NumRep =
        new("--num-rep")
            { Description = "Number of replicas to map for each PG. Default: 3.", HelpName = "N", DefaultValueFactory = _ => 3 };
    private static readonly Option<int> Pgs =
        new("--pgs") { Description = "Number of PGs to map. Default: 32768.", HelpName = "N", DefaultValueFactory = _ => 32768 };
    private static readonly Option<int?> PoolId =
        new("--pool-id")
            { Description = "Hash this pool ID into each CRUSH input value, to reproduce the PG placement of that pool.", HelpName = "ID" };
    private static readonly Option<string[]> BeforeWeight = CreateWeightOption("--weight-before", "before");
    private static readonly Option<string[]> AfterWeight = CreateWeightOption("--weight-after", "after");
    private static readonly Option<long> Bytes = ArgumentFactory.CreateBytesOption(
        "--bytes", "Total data in the cluster, including all replicas. Used to estimate the bytes moved.", "0", long.MaxValue);
    private static readonly Option<long> Rate = ArgumentFactory.CreateBytesOption(
        "--rate", "Recovery throughput in bytes per second. Used to estimate the duration.", "0", long.MaxValue);

    public static Command Create() => new Command("compare", "Estimate the data movement that a CRUSH map change would cause.")
    {
        Before, After, Rule, NumRep, Pgs, PoolId, BeforeWeight, AfterWeight, Bytes, Rate,
    }.WithAction((cli, _) =>
    {
        Run(cli);
        return Task.CompletedTask;
    });

    private static Option<string[]> CreateWeightOption(string name, string when) => new(name)
    {
        Description = $"Set the override weight (reweight) of a device {when} the change. Can be repeated.",
        HelpName = "OSD WEIGHT",
        Arity = new ArgumentArity(2, 100_000),
        AllowMultipleArgumentsPerToken = true,
        DefaultValueFactory = _ => [],
    };

    private static void Run(Invocation cli)
    {
        CrushMap before = CrushMapFile.Read(cli.Get(Before));
        CrushMap after = CrushMapFile.Read(cli.Get(After));
        (int rule, int numRep, int pgs) = (cli.Get(Rule), cli.Get(NumRep), cli.Get(Pgs));
        if (!before.Rules.ContainsKey(rule) || !after.Rules.ContainsKey(rule))
        {
            throw new CliException(ErrorCode.CrushRuleNotFound, $"rule {rule} must exist in both maps");
        }

        if (numRep is <= 0 or > 1000 || pgs is <= 0 or > 10_000_000)
        {
            throw new CliException(ErrorCode.Usage, "--num-rep must be between 1 and 1000, and --pgs between 1 and 10000000");
        }

        uint[] inputs =
            [.. Enumerable.Range(0, pgs).Select(x => cli.Get(PoolId) is int pool ? CrushHash.Hash((uint)x, (uint)pool) : (uint)x)];
        DataMovementEstimate movement = CrushMapFile.TranslateErrors(() => DataMovementEstimate.Compare(
            before,
            CrushTester.BuildWeights(before, CrushMapFile.ParseWeights(cli.Get(BeforeWeight)!)),
            after,
            CrushTester.BuildWeights(after, CrushMapFile.ParseWeights(cli.Get(AfterWeight)!)),
            rule,
            numRep,
            inputs));
        double? bytes = cli.Get(Bytes) > 0 ? cli.Get(Bytes) * movement.MovedShare : null;
        var view = new CrushCompareView(movement, (long?)bytes, cli.Get(Rate) > 0 ? bytes / cli.Get(Rate) : null);
        cli.Show(view, output => Write(view, output));
    }

    private static void Write(CrushCompareView view, TextWriter output)
    {
        DataMovementEstimate movement = view.Movement;
        output.WriteLine(
            FormattableString.Invariant(
                $"ideal           {movement.Ideal * 100:F4}% of the data (the share of weight that is reassigned)"));
        output.WriteLine(FormattableString.Invariant(
            $"moved           {movement.MovedShare * 100:F4}% of the replicas ({movement.Moved} of {movement.Replicas})"));
        output.WriteLine(FormattableString.Invariant($"slots changed   {movement.PositionsChangedShare * 100:F4}%"));
        output.WriteLine(FormattableString.Invariant(
            $"PGs affected    {movement.InputsTouchedShare * 100:F4}% ({movement.InputsTouched} of {movement.Inputs})"));
        if (view.MovedBytes is { } moved)
        {
            output.WriteLine(FormattableString.Invariant($"data            {(double)moved / (1L << 30):N1} GiB"));
        }

        if (view.Seconds is { } seconds)
        {
            output.WriteLine($"time            {TimeSpan.FromSeconds(Math.Ceiling(seconds)):c} (days.hours:minutes:seconds)");
        }
    }
}

/// <param name="MovedBytes">Null if the amount of data was not given.</param>
/// <param name="Seconds">Null if the amount of data or the transfer rate was not given.</param>
internal sealed record CrushCompareView(DataMovementEstimate Movement, long? MovedBytes, double? Seconds);

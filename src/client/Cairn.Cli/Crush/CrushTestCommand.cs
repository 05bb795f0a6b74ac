using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Crush.Tools;

namespace Cairn.Cli.Crush;

/// <summary>`cairn crush test`: has the same options and output as `crushtool --test`.</summary>
internal static class CrushTestCommand
{
    private static readonly Option<string> Input =
        new("-i", "--input")
            { Description = "CRUSH map file, text or compiled, or - for standard input.", Required = true, HelpName = "FILE" };
    private static readonly Option<int?> Rule = new("--rule")
        { Description = "ID of the rule to test. Default: all rules.", HelpName = "ID" };
    private static readonly Option<int?> MinRule = new("--min-rule") { Description = "ID of the first rule to test.", HelpName = "ID" };
    private static readonly Option<int?> MaxRule = new("--max-rule") { Description = "ID of the last rule to test.", HelpName = "ID" };
    private static readonly Option<int?> NumRep = new("--num-rep") { Description = "Number of replicas to map.", HelpName = "N" };
    private static readonly Option<int?> MinRep = new("--min-rep") { Description = "Minimum number of replicas to map.", HelpName = "N" };
    private static readonly Option<int?> MaxRep = new("--max-rep") { Description = "Maximum number of replicas to map.", HelpName = "N" };
    private static readonly Option<int?> X = new("--x") { Description = "Test only this CRUSH input value (x).", HelpName = "X" };
    private static readonly Option<int?> MinX =
        new("--min-x") { Description = "First CRUSH input value (x) to test. Default range: 0 to 1023.", HelpName = "X" };
    private static readonly Option<int?> MaxX = new("--max-x") { Description = "Last CRUSH input value (x) to test.", HelpName = "X" };
    private static readonly Option<int?> PoolId =
        new("--pool-id")
            { Description = "Hash this pool ID into each CRUSH input value, to reproduce the PG placement of that pool.", HelpName = "ID" };
    private static readonly Option<string[]> Weight = new("--weight", "-w")
    {
        Description = "Set the override weight (reweight) of a device. Can be repeated.",
        HelpName = "OSD WEIGHT",
        Arity = new ArgumentArity(2, 100_000),
        AllowMultipleArgumentsPerToken = true,
        DefaultValueFactory = _ => [],
    };

    private static readonly Option<bool> Mappings = new("--show-mappings")
        { Description = "Show the devices that each input value maps to." };
    private static readonly Option<bool> BadMappings =
        new("--show-bad-mappings") { Description = "Show mappings that have fewer devices than requested." };
    private static readonly Option<bool> Statistics =
        new("--show-statistics") { Description = "Show the number of mappings of each result size." };
    private static readonly Option<bool> Utilization =
        new("--show-utilization") { Description = "Show the actual and expected utilization of each device." };
    private static readonly Option<bool> UtilizationAll =
        new("--show-utilization-all") { Description = "Like --show-utilization, but include devices with zero weight." };
    private static readonly Option<bool> ChooseTries =
        new("--show-choose-tries") { Description = "Show a histogram of the number of tries that CRUSH needed to choose an item." };

    private static readonly (Option<int?> Option, string Tunable)[] Tunables =
        [.. CrushTunableNames.List(CrushTunables.Optimal).Select(t => (CreateTunableOption(t.Name), t.Name))];

    public static Command Create()
    {
        Command command = new(
            "test", "Test CRUSH rules on a range of input values, with the same options and output as 'crushtool --test'.")
        {
            Input, Rule, MinRule, MaxRule, NumRep, MinRep, MaxRep, X, MinX, MaxX, PoolId, Weight,
            Mappings, BadMappings, Statistics, Utilization, UtilizationAll, ChooseTries,
        };
        foreach ((Option<int?> option, _) in Tunables)
        {
            command.Add(option);
        }

        return command.WithAction((cli, _) =>
        {
            Run(cli);
            return Task.CompletedTask;
        });
    }

    private static Option<int?> CreateTunableOption(string name) =>
        new($"--set-{name.Replace('_', '-')}") { Description = $"Override the {name} tunable for this run.", HelpName = "N" };

    private static void Run(Invocation cli)
    {
        if (cli.IsJson)
        {
            throw new CliException(ErrorCode.Usage, "this command does not support JSON output: it prints crushtool's text format");
        }

        CrushMap map = CrushMapFile.Read(cli.Get(Input)!);
        CrushTunables tunables = map.Tunables;
        foreach ((Option<int?> option, string name) in Tunables)
        {
            // Straw lengths were computed when the map was compiled. As in crushtool, setting the version now does not change them.
            bool applies = name != "straw_calc_version";
            tunables = applies && cli.Get(option) is int value ? CrushTunableNames.WithValue(tunables, name, value)! : tunables;
        }

        var options = new CrushTestOptions
        {
            MinRule = cli.Get(Rule) ?? cli.Get(MinRule),
            MaxRule = cli.Get(Rule) ?? cli.Get(MaxRule),
            MinX = cli.Get(X) ?? cli.Get(MinX),
            MaxX = cli.Get(X) ?? cli.Get(MaxX),
            MinRep = cli.Get(NumRep) ?? cli.Get(MinRep),
            MaxRep = cli.Get(NumRep) ?? cli.Get(MaxRep),
            PoolId = cli.Get(PoolId),
            Weights = CrushMapFile.ParseWeights(cli.Get(Weight)!),
            ShowMappings = cli.Get(Mappings),
            ShowBadMappings = cli.Get(BadMappings),
            ShowStatistics = cli.Get(Statistics),
            ShowUtilization = cli.Get(Utilization),
            ShowUtilizationAll = cli.Get(UtilizationAll),
            ShowChooseTries = cli.Get(ChooseTries),
        };
        CrushMapFile.TranslateErrors(() =>
        {
            new CrushTester(tunables == map.Tunables ? map : map with { Tunables = tunables }, options, cli.Output, cli.Error).Run();
            return 0;
        });
    }
}
